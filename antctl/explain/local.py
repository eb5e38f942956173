"""Compute the status of a ConnectionReview from a policy graph in this process, without the controller."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from antctl.connections.ends import Document
from computation.graph import Graph
from computation.pods import Endpoint
from computation.reachability.advice import Advisor, Peer
from computation.reachability.ends import Address, End, Traffic
from computation.reachability.explaining import OUTSIDE, Direction, Side, explain, side
from computation.reachability.peers import PeerGroup, peer_groups
from computation.reachability.review import ALLOWED, DENIED, UNKNOWN, described, verdict
from computation.steps import run

DIRECTIONS: Final = ("egress", "ingress")
MAX_LISTED: Final = 10  # paths of each verdict
_WORST_FIRST: Final = (DENIED, UNKNOWN, ALLOWED)


class Place(NamedTuple):
    """A source or destination. ``reference`` is its form in a review, and ``kind`` that of its object.

    A Node without an ``endpoint`` may be any Node.
    """

    text: str
    reference: Document
    side: Side
    kind: str = ""
    endpoint: Endpoint | None = None

    def with_end(self, end: End) -> Place:
        return self._replace(side=self.side._replace(end=end))


class Path(NamedTuple):
    """A connection after load balancing, which ``steps`` describes.

    ``fixed`` has the answers for directions that no policy decides. With ``masqueraded``, the destination may
    see another address than the source's.
    """

    source: Place
    destination: Place
    traffic: Traffic
    steps: Sequence[str] = ()
    fixed: Mapping[str, Document] = {}
    masqueraded: bool = False


def pod(graph: Graph, namespace: str, name: str) -> Place | None:
    """Return a Pod, or None if it is not in the Pod network."""
    endpoint = graph.pod(namespace, name)
    if endpoint is None or endpoint.address is None:
        return None
    reference = {"pod": {"namespace": namespace, "name": name}}
    return Place(f"Pod {namespace}/{name}", reference, run(side(endpoint)), "Pod", endpoint)


class Reviewer(NamedTuple):
    """Evaluates paths. ``annotate`` may add to the answer for a direction."""

    graph: Graph
    annotate: Callable[[Document, Direction], None] | None = None

    def status(self, paths: Sequence[Path]) -> Document:
        """Return the status for one or more paths. It describes the most restrictive one in detail."""
        enforced, staged = self._status(paths, False), self._status(paths, True)
        return enforced if staged == enforced else {**enforced, "staged": staged}

    def _status(self, paths: Sequence[Path], staged: bool) -> Document:
        outcomes: dict[str, list[tuple[Path, Document]]] = {}
        for path in paths:
            answers = {way: path.fixed.get(way) or self._direction(path, way, staged) for way in DIRECTIONS}
            outcomes.setdefault(verdict(**answers), []).append((path, answers))
        listed = [each for word in _WORST_FIRST for each in outcomes.get(word, [])[:MAX_LISTED]]
        path, answers = listed[0]
        status: Document = {"verdict": verdict(**answers), **answers}
        if len(outcomes) > 1:
            status.update(verdict=UNKNOWN, reason="it depends on the endpoint that load balancing chooses")
        if path.steps:
            status.update(pathCount=len(paths), paths=[_summary(*each) for each in listed])
        return status

    def _direction(self, path: Path, way: str, staged: bool) -> Document:
        egress = way == "egress"
        subject, peer = (path.source, path.destination) if egress else (path.destination, path.source)

        def evaluate(end: End) -> Direction:
            if egress:
                return run(explain(subject.side, Side(end, OUTSIDE), path.traffic, staged))[0]
            return run(explain(Side(end, OUTSIDE), subject.side, path.traffic, staged))[1]

        found = evaluate(peer.side.end)
        groups = run(peer_groups(self.graph, subject.endpoint)) if subject.endpoint else {}
        doubt = ""
        if peer.kind == "Node" and peer.endpoint is None:
            doubt = f"the labels of {peer.text}"
        elif path.masqueraded and not egress:
            doubt = "the source address after source NAT"
        if doubt and any(
            evaluate(each).allowed != found.allowed for each in _any_node(peer.side.end, groups)
        ):
            found = Direction(None, found.looks, None, (), doubt)
        answer = described(found, subject.text)
        if subject.kind == "ExternalEntity":
            answer["externalEntity"] = subject.text.partition(" ")[2]
        labels = peer.endpoint.label_set if peer.endpoint else None
        run(Advisor(groups, Peer(peer.text, peer.kind, labels), path.traffic).annotate(answer, found))
        if self.annotate:
            self.annotate(answer, found)
        return answer


def _any_node(peer: End, groups: Mapping[str, PeerGroup]) -> list[End]:
    """Return a peer with an unknown address: in no address group, and in each that selects Nodes."""
    addresses = tuple(Address(each.version, 0) for each in peer.addresses)
    node = End(addresses=addresses, inside=True, service=peer.service)
    names = [name for name, group in groups.items() if any(each.kind == "Node" for each in group.selectors)]
    return [node, *(node._replace(groups=frozenset({name})) for name in names)]


def _summary(path: Path, answers: Document) -> Document:
    deciding = min(
        (answers["ingress"], answers["egress"]),
        key=lambda each: (_WORST_FIRST.index(each["verdict"]), "decisive" not in each),
    )
    summary = {"verdict": deciding["verdict"], "reason": deciding["reason"], "steps": list(path.steps)}
    port = {"port": path.traffic.port} if path.traffic.port else {}
    return {**summary, "destination": path.destination.reference, **port}
