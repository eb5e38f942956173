"""Add mismatches and remedies to a review, using only what its reader may see."""

from __future__ import annotations

from collections.abc import Generator

from apiserver.resources import Object
from computation.graph import Graph
from computation.reachability.advice import Advisor, Peer
from computation.reachability.peers import PeerGroup, peer_groups
from computation.reachability.rules import EGRESS
from controller.features.reachability.forwarding import OWN_ADDRESS
from controller.features.reachability.paths import FixedCheck, PolicyCheck
from controller.features.reachability.places import Place
from controller.features.reachability.redaction import involves_others
from controller.features.reachability.routing import Route
from controller.features.reachability.verdicts import Outcome


def annotate(
    graph: Graph, status: Object, route: Route, shown: Outcome, namespace: str
) -> Generator[None, None, None]:
    """Query the graph and complete both directions. ``namespace`` is that of a LocalConnectionReview."""
    foreign = bool(namespace) and involves_others(route, namespace)
    for key, (check, found), other, role in (
        ("egress", shown.egress, shown.path.destination, "the destination"),
        ("ingress", shown.ingress, route.source, "the source"),
    ):
        if isinstance(check, FixedCheck) or namespace not in ("", check.subject.namespace):
            continue
        groups: dict[str, PeerGroup] = {}
        if found.looks and check.subject.endpoint is not None:
            groups = yield from peer_groups(graph, check.subject.endpoint, expand_groups=not namespace)
        if not _is_untranslated(check, other):
            peer = Peer(role if namespace else " or ".join(check.peers))
        elif foreign or namespace not in ("", other.namespace):
            peer = Peer(role)
        else:
            kind = "Pod" if other.pod else "Node" if other.is_node else "ExternalEntity"
            peer = Peer(other.text, kind, other.endpoint.label_set if other.endpoint else None)
        # The port behind another Namespace's Service or host port belongs to that Namespace.
        traffic = None if foreign and check.direction == EGRESS and shown.path.steps else check.traffic
        yield from Advisor(groups, peer, traffic, namespace).annotate(status[key], found)


def _is_untranslated(check: PolicyCheck, other: Place) -> bool:
    return list(check.peers) in ([OWN_ADDRESS], [other.text])
