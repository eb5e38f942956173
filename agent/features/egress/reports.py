"""Compute the Egress statuses and events that this agent is responsible for."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from agent.features.egress.decision import Decision
from agent.features.egress.inputs import Egress
from agent.features.egress.placement import Placement
from agent.features.egress.ring import Ring
from agent.features.egress.status import Report, assignment
from agent.net.model import IPAddress


def reports(
    node: str,
    egresses: Mapping[str, Egress],
    decision: Decision,
    places: Mapping[str, Placement],
    everybody: Ring,
    local: Collection[IPAddress],
    refused: Mapping[IPAddress, str],
) -> dict[str, Report]:
    """Return the statuses that this agent should write. Addresses are keyed by ``Egress.key``.

    It reports local IPs, and unplaced IPs for which the ring of all Nodes elects it. For static IPs, it
    clears a stale status that names this Node or, if elected, a stale error. ``local`` has the host's actual
    IPs, ``refused`` the errors for those that it could not assign.
    """
    found = {}
    for name, egress in egresses.items():
        problem = decision.problems.get(name, "")
        mine = decision.here.get(name)
        if mine is not None and mine.ip in local:
            found[name] = Report(node, mine.text, managed=bool(mine.pool), wanted=mine.text)
        elif mine is not None and mine.ip is not None and (why := refused.get(mine.ip)):
            found[name] = Report(problem=f"{node}: {why}", wanted=mine.text)
        elif (problem or not egress.text) and node == (
            places.get(name, Placement()).node or everybody.owner(egress.text)
        ):
            found[name] = Report(problem=problem, wanted=egress.text)
        elif not egress.pool and node == _node_that_clears_status(egress, everybody):
            found[name] = Report(wanted=egress.text, instead_of=egress.holder)
        elif egress.listed and egress.holder == node and mine is None:
            # The next owner has not taken over, and other Nodes must stop preferring the address.
            found[name] = Report(wanted=egress.text, instead_of=node)
    return {key: replace(report, listed=egresses[key].listed) for key, report in found.items()}


def _node_that_clears_status(egress: Egress, everybody: Ring) -> str | None:
    """Return the Node responsible for clearing the stale status of an Egress with a static IP, if any."""
    if egress.holder:
        return egress.holder
    return everybody.owner(egress.text) if egress.listed or assignment(egress.status) is not None else None


def moves(
    egresses: Collection[str], before: Decision, now: Decision, added: Collection[IPAddress]
) -> Iterator[tuple[Egress, bool]]:
    """Yield each Egress whose IP was assigned (True) or unassigned (False) here, unless it was deleted."""
    gone = before.links.keys() - now.links.keys()
    for egress in before.here.values():
        if egress.ip in gone and egress.name in egresses:
            yield egress, False
    for egress in now.here.values():
        if egress.ip in added:
            yield egress, True
