"""Read a file of expectations."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from ipaddress import ip_interface
from typing import Any, Final, NamedTuple

from antctl.connections import destination
from antctl.errors import CommandError
from antctl.output.text import inline
from apis import labels
from apis.naming import SERVICE_ACCOUNT_LABEL
from computation.reachability.members import ENTITY, NODE, POD, REMOTE_POD
from computation.reachability.peers import PeerSelector
from computation.reachability.rules import Net
from runtime import userfiles
from runtime.locations import FieldPath, Location, Locator

EVERYTHING: Final = "everything"
ASSUMED: Final = "assumed/"
CIDR_KEYS: Final = {POD: "podCIDRs", NODE: "nodeCIDRs"}

_EXAMPLE: Final = '{from: shop/web, to: "shop/db:5432", verdict: allow}'
_KINDS: Final = {kind.lower(): kind for kind in (POD, NODE, ENTITY, REMOTE_POD)}
_BRACED: Final = r"\{[^{}]*\}"
_SELECTOR: Final = re.compile(
    rf"(?:{ASSUMED})?(?:({'|'.join(_KINDS)})/)?(?:([a-z0-9-]+)/|({_BRACED})/)?({_BRACED})"
)
_ADDRESS: Final = re.compile(r"(\d+\.[\d.]+|[\da-fA-F]*:[\da-fA-F:.]*)(/.*)?")


class Term(NamedTuple):
    """One source or destination. Its ``name`` may spell a ``selector``, or a ``network`` of addresses."""

    location: Location
    text: str
    name: str
    protocol: str | None = None
    port: int | str | None = None
    end_port: int | None = None
    selector: PeerSelector | None = None
    network: Net | None = None

    @property
    def assumed(self) -> bool:
        return self.name.startswith(ASSUMED)

    @property
    def is_range(self) -> bool:
        return self.network.first != self.network.last if self.network else self.name == EVERYTHING


class Side(NamedTuple):
    """The sources or the destinations of an expectation."""

    included: list[Term]
    excepted: list[Term]

    def __str__(self) -> str:
        return " except ".join(", ".join(term.text for term in terms) for terms in self if terms)


class Expectation(NamedTuple):
    location: Location
    name: str
    sources: Side
    destinations: Side
    allow: bool


class Suite(NamedTuple):
    """The content of a file. ``cidrs`` has the possible addresses of Pods and Nodes that have none yet."""

    expectations: list[Expectation]
    cidrs: dict[str, list[Net]]


@contextmanager
def errors_at(location: Location) -> Iterator[None]:
    """Prefix a CommandError with a file and line."""
    try:
        yield
    except CommandError as error:
        raise CommandError(inline(f"{location}: {error}")) from None


def read(path: str, namespace: str) -> Suite:
    """Read a file, or stdin for "-". ``namespace`` is for selectors that name none. Raises CommandError."""
    file = "stdin" if path == "-" else path
    try:
        text = userfiles.read_stream(sys.stdin.buffer, file) if path == "-" else userfiles.read(path)
        documents = userfiles.documents(text, file, strict=True)
        if text.lstrip().startswith("{") and len(documents) == 1:  # JSON parsers accept duplicate keys
            userfiles.document(text, file, strict=True)
    except userfiles.UserFileError as error:
        hint = "; put selectors and wildcards in quotes" if re.search("column|alias", str(error)) else ""
        raise CommandError(inline(f"{error}{hint}")) from None
    locator = Locator(file, text)
    if len(documents) > 1:
        with errors_at(locator.locate(document=1)):
            raise CommandError("a second document: move it to a file of its own")
    return _Reader(locator, namespace).suite(documents[0] if documents else {})


class _Reader(NamedTuple):
    locator: Locator
    namespace: str

    def suite(self, document: Any) -> Suite:
        if isinstance(document, dict) and "apiVersion" in document:
            raise self._error((), "this is a manifest: name manifests with --from, and expectations with -f")
        self._check_keys(document, (), ("expect", *CIDR_KEYS.values()))
        listed = document.get("expect")
        if not listed or not isinstance(listed, list):
            raise self._error(["expect"], f"there is no list of expectations: write expect: [{_EXAMPLE}]")
        cidrs: dict[str, list[Net]] = {}
        for kind, key in CIDR_KEYS.items():
            for location, text in self._texts(document[key], [key]) if key in document else ():
                with errors_at(location):
                    cidrs.setdefault(kind, []).append(_network(text))
        return Suite([self._expectation(each, ("expect", n)) for n, each in enumerate(listed)], cidrs)

    def _expectation(self, value: Any, path: FieldPath) -> Expectation:
        required = "from", "to", "verdict"
        self._check_keys(value, path, (*required, "name"))
        for key in required:
            if key not in value:
                raise self._error(path, f"the key {key!r} is missing: add it, as in {_EXAMPLE}")
        verdict = str(value["verdict"] or "").lower()
        if verdict not in ("allow", "deny"):
            raise self._error((*path, "verdict"), f"{verdict!r} is not a verdict: write allow or deny")
        sources, destinations = (self._side(value[key], (*path, key)) for key in ("from", "to"))
        for term in sources.included + sources.excepted:
            if term.protocol:
                with errors_at(term.location):
                    raise CommandError(f"{term.text}: move the port or protocol to 'to'")
        name = str(value.get("name") or f"{verdict} {sources} → {destinations}")
        return Expectation(self.locator.locate(path), name, sources, destinations, verdict == "allow")

    def _side(self, value: Any, path: FieldPath) -> Side:
        if not value or not isinstance(value, dict):
            return Side(self._terms(value, path), [])
        self._check_keys(value, path, ("all", "except"), ', or write a selector as "shop/{app=web}"')
        excepted = self._terms(value["except"], (*path, "except")) if "except" in value else []
        return Side(self._terms(value.get("all", EVERYTHING), (*path, "all")), excepted)

    def _terms(self, value: Any, path: FieldPath) -> list[Term]:
        found = []
        for location, text in self._texts(value, path):
            with errors_at(location):
                found.append(_term(location, text, self.namespace))
        return found

    def _texts(self, value: Any, path: FieldPath) -> Iterator[tuple[Location, str]]:
        """Yield a string, or each string of a list."""
        for index, each in enumerate(value if value and isinstance(value, list) else [value]):
            if not isinstance(each, str) or not each.strip():
                problem = "is not text" if each else "is empty"
                raise self._error((*path, index), f"a value of {path[-1]!r} {problem}: write one in quotes")
            yield self.locator.locate((*path, index)), each.strip()

    def _check_keys(self, value: Any, path: FieldPath, known: Sequence[str], hint: str = "") -> None:
        if not isinstance(value, dict):
            raise self._error(path, f"this is not a mapping: write one with the keys {', '.join(known)}")
        for key in value:
            if key not in known:
                if key in ("port", "ports", "protocol"):
                    hint = ', and write ports as in to: ["shop/db:5432", "shop/dns:53/udp"]'
                raise self._error((*path, key), f"unknown key {key!r}: use {', '.join(known)}{hint}")

    def _error(self, path: FieldPath, message: str) -> CommandError:
        return CommandError(inline(f"{self.locator.locate(path)}: {message}"))


def _term(location: Location, text: str, namespace: str) -> Term:
    if re.search(r"\{[^}]*:", text):
        raise CommandError(f"{text} is not a selector: write labels as KEY=VALUE")
    name, port, protocol = destination.parse(text)
    if port and protocol == "ICMP":
        raise CommandError(f"{text}: ICMP has no ports: write {name}/icmp")
    term = Term(location, text, name, protocol if port or protocol != "TCP" else None, port)
    if ports := re.fullmatch(r"(\d{1,9})-(\d{1,9})", str(port)):
        if not 0 < int(ports[1]) <= int(ports[2]) < 65536:
            raise CommandError(f"{text}: {port} is not a port range: write FIRST-LAST, within 1-65535")
        term = term._replace(port=int(ports[1]), end_port=int(ports[2]))
    if _ADDRESS.fullmatch(name):
        return term._replace(network=_network(name))
    if found := _SELECTOR.fullmatch(name):
        kind = _KINDS.get(found[1], POD)
        if kind == NODE and (found[2] or found[3]):
            raise CommandError(f"{name}: Nodes have no Namespace: write node/{found[4]}")
        home = found[2] or ("" if found[3] or kind == NODE else namespace)
        return term._replace(selector=PeerSelector(kind, _labels(found[4]), home, _labels(found[3] or "")))
    if not name or re.search(r"[{}=,\s]|/\*|\*/", name):
        raise CommandError(
            f'{text!r} is not understood: write a name, a selector such as "shop/{{app=web}}" or '
            '"shop/{}", a list in brackets, or {except: NAME}'
        )
    return term


def _labels(braced: str) -> labels.Selector:
    try:
        written = labels.parse(braced[1:-1]).requirements
    except labels.SelectorError as error:
        raise CommandError(f"{braced}: {error}: write the selector as for kubectl -l") from None
    keys = {"serviceAccount": SERVICE_ACCOUNT_LABEL}
    return labels.Selector(
        labels.Requirement(keys.get(each.key, each.key), each.operator, each.values) for each in written
    )


def _network(text: str) -> Net:
    try:
        address = ip_interface(text)
    except ValueError:
        raise CommandError(
            f'{text} is not an address or CIDR: write it as in 192.0.2.0/24, or "[2001:db8::/32]:443"'
        ) from None
    if address.ip != address.network[0]:
        raise CommandError(f"{text} has host bits set: write {address.network} or {address.ip}")
    return Net(address.version, int(address.ip), int(address.network[-1]))
