"""Compare what a Namespace's Pods allow with peers outside it, without knowing any such peer.

The model has one Pod, Node and ExternalEntity with any labels in their place, so no possible peer is missed.
The result names only protocols and ports, because the rest could reveal the contents of cluster policies.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import product
from typing import Final

from apis.kubernetes.core import Service
from computation.pods import pod_labels
from computation.reachability import describing
from computation.reachability.comparing import MAY_CLOSE, MAY_OPEN
from computation.reachability.dimensions import FAMILY, TRAFFIC
from computation.reachability.model import Model
from computation.reachability.peermaps import PeerMap, indexes
from computation.reachability.rules import EGRESS, INGRESS
from computation.reachability.sets import ConnectionSet, union
from computation.reachability.snapshot import Snapshot
from computation.whatif.changes import OUTSIDE, Change, Describe, denial
from computation.whatif.listing import order

_IDENTITY: Final = "the Pod's labels, ports or Services change, and other Namespaces' policies may use them"


def with_outside(
    snapshots: Sequence[Snapshot], models: Sequence[Model], inside: int, describe: Describe
) -> list[Change]:
    """Return the connections that may open or close between the classes ``inside`` and all others."""
    relabeled = _relabeled(*snapshots)
    found: dict[tuple[bool, str, ConnectionSet, str], list[str]] = {}
    for index, direction in product(indexes(inside), (INGRESS, EGRESS)):
        old, new = (each.admitted(index, direction).among(~inside) for each in models)
        for opens, allowing, denying, model in ((True, new, old, models[0]), (False, old, new, models[1])):
            changed = allowing - denying
            traffic = _traffic(changed)
            reason = _reason(model, index, direction, changed, opens, describe) if changed else ""
            for member in model.classes[index]:
                found.setdefault((opens, direction, traffic, reason), []).append(str(member))
                if member.is_known_pod and member[1:3] in relabeled:
                    found.setdefault((opens, direction, _traffic(allowing) - traffic, _IDENTITY), []).append(
                        str(member)
                    )
    changes = (
        Change(
            change=MAY_OPEN if opens else MAY_CLOSE,
            sources=sorted(pods) if direction == EGRESS else [OUTSIDE],
            destinations=[OUTSIDE] if direction == EGRESS else sorted(pods),
            port_ranges=describing.traffic_text(part.traffic),
            ip_families=[f"IPv{version}" for version in part.versions],
            connections=len(pods),
            reason=reason,
        )
        for (opens, direction, traffic, reason), pods in found.items()
        for part in describing.parts(traffic)
    )
    return sorted(changes, key=order)


def _traffic(connections: PeerMap) -> ConnectionSet:
    return union(
        each.for_some(lambda dimension: dimension not in (FAMILY, *TRAFFIC)) for each, _ in connections
    )


def _reason(
    model: Model, subject: int, direction: str, denied: PeerMap, opens: bool, describe: Describe
) -> str:
    if not (denied := denied & model.possible(subject, direction)):
        return f"the Pod {'is new' if opens else 'leaves the Pod network'}"
    peer = next(indexes(denied.peers))
    source, destination = (subject, peer) if direction == EGRESS else (peer, subject)
    return denial(model.witness(source, destination, denied[peer]), "the Pod", "the Pod", opens, describe)


def _relabeled(before: Snapshot, after: Snapshot) -> set[tuple[str, str]]:
    old, new = dict(_identities(before)), dict(_identities(after))
    return {key for key in old.keys() & new.keys() if old[key] != new[key]}


def _identities(snapshot: Snapshot) -> Iterator[tuple[tuple[str, str], object]]:
    """Yield the properties of each Pod that the policies of other Namespaces can refer to."""
    selectors = {key: each.spec.selector for key, each in snapshot.objects.items() if key[0] is Service}
    for key, pod in snapshot.pods.items():
        labels = pod_labels(pod)
        services = {name for name, each in selectors.items() if each and each.items() <= labels.items()}
        yield (
            key,
            (labels, {(p.name, p.protocol, p.container_port) for p in pod.spec.declared_ports()}, services),
        )
