"""Select the Namespaces or Pods to display, and compute their reachability, in the computation's thread."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import NamedTuple

from antctl.connections import destination
from antctl.errors import CommandError
from antctl.repository.kinds import PODS
from antctl.ui.cluster.computed import Model
from antctl.ui.cluster.watches import Key
from antctl.ui.cluster.words import port_word
from apis.kubernetes.core import Pod
from computation.reachability.ends import Traffic
from computation.reachability.matrix import Cell, matrix


class Party(NamedTuple):
    """A row or column of the reachability matrix: a Namespace or a single Pod."""

    name: str
    pods: list[Key]


class Grid(NamedTuple):
    sources: Sequence[Party]
    destinations: Sequence[Party]
    cells: list[list[Cell]]


def parties(model: Model, wanted: str, single: bool) -> list[Party]:
    """Return the Namespaces, or with ``single`` the Pods, that match any word of a search.

    ``shop/`` is a Namespace, ``shop/w`` a name prefix in it, ``app=web`` a label, and anything else a part of
    a name.
    """
    return _parties(model, model.state, wanted, single)


@lru_cache(4)  # the other filter is unchanged while the user types
def _parties(model: Model, _version: object, wanted: str, single: bool) -> list[Party]:
    pods = model.objects[PODS]
    words = wanted.replace(",", " ").split()
    found: dict[str, list[Key]] = {}
    for key in {key for word in words for key in _matching(pods, word)} if words else pods:
        endpoint = model.graph.pod(*key)
        if endpoint is not None and endpoint.address is not None:
            found.setdefault("/".join(key) if single else key[0], []).append(key)
    return [Party(name, found[name]) for name in sorted(found)]


def _matching(pods: dict[Key, Pod], word: str) -> list[Key]:
    if "=" in word:
        label, _, value = word.partition("=")
        return [key for key, pod in pods.items() if (pod.metadata.labels or {}).get(label) == value]
    if "/" in word:
        namespace, _, name = word.partition("/")
        return [key for key in pods if key[0] == namespace and key[1].startswith(name)]
    return [key for key in pods if word in key[0] or word in key[1]]


def grid(
    model: Model, sources: Sequence[Party], destinations: Sequence[Party], traffic: Traffic | None
) -> Grid:
    """Compute the reachability grid, by default for the ports that the destinations declare."""
    pods = model.objects[PODS]
    ports: dict[Key, tuple[Traffic, ...]] = {key: () for party in sources for key in party.pods}
    for key in (key for party in destinations for key in party.pods if key in pods):
        ports[key] = (traffic,) if traffic else declared(pods[key]) or (Traffic(),)
    cells = matrix(model.state, [each.pods for each in sources], [each.pods for each in destinations], ports)
    return Grid(sources, destinations, cells)


def declared(pod: Pod) -> tuple[Traffic, ...]:
    return tuple(sorted({Traffic(port.protocol, port.container_port) for port in pod.spec.declared_ports()}))


def traffic_of(text: str) -> Traffic | None:
    """Parse ``80``, ``53/udp`` or ``icmp``. Return None for empty text. Raises CommandError."""
    if not text:
        return None
    if text.lower() == "icmp":
        return Traffic("ICMP")
    try:
        wanted = destination.parse(f":{text}")
        if isinstance(wanted.port, int):
            return Traffic(wanted.protocol, wanted.port)
    except CommandError:
        pass
    raise CommandError(f"{text!r} is no port: write a number up to 65535, such as 80 or 53/udp, or icmp.")


def port_words(ports: Iterable[Traffic]) -> list[str]:
    return [port_word(each) for each in sorted(each for each in ports if each.protocol)]
