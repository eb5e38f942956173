"""Which of the Egresses are this agent's to report on, and what there is to say."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from agent.egress.decision import Decision
from agent.egress.inputs import Egress
from agent.egress.placement import Place
from agent.egress.ring import Ring
from agent.egress.status import Report, assignment
from agent.model import IPAddress


def reports(
    node: str,
    egresses: Mapping[str, Egress],
    decision: Decision,
    places: Mapping[str, Place],
    everybody: Ring,
    local: Collection[IPAddress],
    refused: Mapping[IPAddress, str],
) -> dict[str, Report]:
    """Those whose address is on this node, and those whose address is on none, if the ring of all nodes
    elects this one to say so. Of those that people place: the ones that are said to be here, and no longer
    are; and, for the elected node, those that still say why no node had their address.
    ``local``: what the host really has, ``refused``: why it has not the rest."""
    found = {}
    for name, egress in egresses.items():
        problem = decision.problems.get(name, "")
        mine = decision.here.get(name)
        if mine is not None and mine.ip in local:
            found[name] = Report(node, mine.text, managed=bool(mine.pool), wanted=mine.text)
        elif mine is not None and mine.ip is not None and (why := refused.get(mine.ip)):
            found[name] = Report(problem=f"{node}: {why}", wanted=mine.text)
        elif (problem or not egress.text) and node == (
            places.get(name, Place()).node or everybody.owner(egress.text)
        ):
            found[name] = Report(problem=problem, wanted=egress.text)
        elif not egress.pool and node == _who_takes_back(egress, everybody):
            found[name] = Report(wanted=egress.text, instead_of=egress.status.egress_node)
    return found


def _who_takes_back(egress: Egress, everybody: Ring) -> str | None:
    """The node that empties the status of an Egress without a pool, unless it has the address."""
    if egress.status.egress_node:
        return egress.status.egress_node
    return everybody.owner(egress.text) if assignment(egress.status) is not None else None


def moves(
    egresses: Collection[str], before: Decision, now: Decision, added: Collection[IPAddress]
) -> Iterator[tuple[Egress, bool]]:
    """Whose address the agent has taken from the node (False) or put there (True). Deleted Egresses have
    nobody who could be told."""
    gone = before.links.keys() - now.links.keys()
    for egress in before.here.values():
        if egress.ip in gone and egress.name in egresses:
            yield egress, False
    for egress in now.here.values():
        if egress.ip in added:
            yield egress, True
