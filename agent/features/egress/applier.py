"""Apply decisions to this Node, in a fixed order. Most changes need only the flows and the status.

    SNAT and mark rules    add those for new marks
    unassign IPs           those that moved to another Node
    flows, in one bundle   mark or tunnel each Pod's traffic
    assign IPs             attracts traffic, so it follows the flows
    policy routes          need the IPs' links
    SNAT and mark rules    remove unused ones
    status

Flows change atomically, so a selected Pod never uses the Node IP while its Egress IP is assigned.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path

from agent.core.providers import LocalEgressIPs, UsedEgress
from agent.features.egress.connections import EgressConnections
from agent.features.egress.decision import Decision
from agent.features.egress.model import Subnet
from agent.features.egress.parts import Datapath, Handover
from agent.features.egress.reports import moves, reports
from agent.features.egress.resolver import Resolver
from agent.features.egress.ring import Ring
from agent.features.egress.status import Report, Reporter
from agent.features.egress.usage import Usage
from agent.net.model import IPAddress, IPNetwork
from runtime.pace import paced, run_steps


class Applier:
    """Applies the difference between a decision and the last one that was applied completely."""

    def __init__(
        self,
        resolver: Resolver,
        datapath: Datapath,
        reporter: Reporter,
        handover: Handover,
        recent_ips: Path | None = None,
    ) -> None:
        self.datapath, self.reporter = datapath, reporter
        self.done = Usage(resolver.node)
        self.usages = [self.done]  # newest first: during a pass, OVS can have the flows of two decisions
        self.numbered: dict[int, UsedEgress] = {}  # includes released numbers, which connections still have
        self.local_ips = LocalEgressIPs()
        self.host_ips: frozenset[IPAddress] = frozenset()  # the host's other addresses at the last pass
        self.resync = True  # whether the next pass applies the host's state even if it seems unchanged
        self._resolver, self._handover = resolver, handover
        self._connections = EgressConnections(
            datapath.conntrack,
            resolver.interfaces,
            lambda: self.usages,
            recent_ips,
            masquerades=datapath.masquerades,
        )
        self._excepted: frozenset[IPNetwork] | None = None  # as installed in flows
        self._tunnelled: set[IPAddress] = set()  # those whose next hops were awaited
        self._linked: dict[IPAddress, Subnet | None] = {}  # differs from ``done`` after an interrupted pass
        self._own_ips: Collection[IPAddress] = ()  # ``host_ips`` and the static Egress IPs
        self._lent: Collection[IPAddress] = frozenset()
        self._rivals: dict[str, str] = {}  # by key, the status (Node and IP) that last caused an announcement
        self._reports: dict[str, Report] = {}
        self._all_nodes = Ring()  # as in ``_reports``

    async def apply(self, usage: Usage, all_nodes: Ring, lent: Callable[[], Collection[IPAddress]]) -> None:
        """Apply a decision. ``lent`` returns the IPs that must expire. Datapath errors propagate."""
        decision, done, changed = usage.decision, self.done.decision, self._resolver.changed
        self._resolver.marks.save()
        self._resolver.numbers.save()
        replanned = usage.places is not self.done.places
        if self.resync or replanned or _host_view(decision, changed) != _host_view(done, changed):
            changed.update(done.here, decision.here)
            await self._apply_host(usage, lent())
        else:
            await self._apply_flows(usage)
            self._finish(usage, ())
        await self._report(usage, all_nodes)

    async def _apply_host(self, usage: Usage, lent: Collection[IPAddress]) -> None:
        datapath, handover, marks = self.datapath, self._handover, self._resolver.marks
        decision, done = usage.decision, self.done.decision
        ips, links, leaving = decision.ips, decision.links, marks.others(decision.ips)
        host_ips = datapath.addresses.local - {local.ip for local in ips} - done.links.keys()
        moved, self.resync = self.resync or (ips, links) != (done.ips, done.links), False
        announce, rivals = self._to_announce(decision)
        if moved:
            await datapath.source_nat.apply([*ips, *leaving])
            await datapath.crossing.apply([local.mark for local in (*ips, *leaving)])
            await handover.restore(links)
        staying = {ip: subnet for ip, subnet in self._linked.items() if ip in links}
        if len(staying) < len(self._linked):  # unassign IPs before anything resolves their new Node
            await datapath.addresses.apply(staying, lent=lent)
            self._linked = staying
        await self._apply_flows(usage)
        added: frozenset[IPAddress] = frozenset()
        if moved or announce or lent != self._lent:
            self._linked = links
            added = await datapath.addresses.apply(links, announce, lent)
        self._lent, self._rivals = lent, rivals
        if moved:
            await datapath.routes.apply(ips)
        if leaving:
            await datapath.source_nat.apply(ips)
            await datapath.crossing.apply([local.mark for local in ips])
            marks.retain({str(local.ip) for local in ips})
            marks.save()
        self.host_ips, self._own_ips = host_ips, datapath.addresses.local - links.keys() - done.links.keys()
        self._finish(usage, [local.ip for local in leaving])
        handover.applied(links)
        names = ((egress.ip, egress.name) for egress in decision.here.values())
        self.local_ips.replace({ip: name for ip, name in names if ip and ip not in handover.withdrawn})
        for egress, assigned in moves(self._resolver.egresses.objects, done, decision, added):
            self.reporter.event(egress, assigned=assigned)

    async def _apply_flows(self, usage: Usage) -> None:
        datapath, decision, numbers = self.datapath, usage.decision, self._resolver.numbers
        if self._excepted != usage.excepted:
            datapath.flows.install_static(usage.excepted)
            self._excepted = usage.excepted
        tunnelled = decision.tunnelled if datapath.carry or datapath.tunnel_ends else set()
        if datapath.carry is not None:
            users = {ip: self._resolver.by_ip[ip.packed].values() for ip in tunnelled}
            newest = {ip: max(users[ip], key=lambda egress: egress.age) for ip in users}
            await datapath.carry({ip: usage.node_of(egress.key) for ip, egress in newest.items()})
        await run_steps(datapath.build_flows(decision.ips, decision.pods))
        datapath.flows.apply(decision.ips, decision.pods)
        self.usages[:-1] = [usage]
        for key in self._resolver.changed:
            if key in numbers and (used := usage.describe(key)):
                self.numbered[numbers.get(key)] = used
        if datapath.tunnel_ends is not None and tunnelled - self._tunnelled:
            await datapath.tunnel_ends.found()
        await datapath.programmer.commit()
        self._tunnelled = tunnelled

    def _finish(self, usage: Usage, leaving: Collection[IPAddress]) -> None:
        self.done, self.usages[:] = usage, [usage]
        self._connections.applied(usage, leaving, self._own_ips)

    async def _report(self, usage: Usage, all_nodes: Ring) -> None:
        host, decision, changed = self.datapath.addresses, usage.decision, self._resolver.changed
        local, refused, departing = host.local, host.refused, self._handover.departing
        if all_nodes is not self._all_nodes:  # it elects the Nodes that report unplaced IPs
            changed.update(usage.egresses)
        async for key in paced(sorted(changed)):
            self._reports.pop(key, None)
            egress = usage.egresses.get(key)
            if egress is not None and not (key in decision.here and egress.ip in departing):
                one = {key: egress}
                self._reports |= reports(usage.node, one, decision, usage.places, all_nodes, local, refused)
        changed.clear()
        self._all_nodes = all_nodes
        self.reporter.alive = all_nodes.members
        self.reporter.report(dict(self._reports))

    def _to_announce(self, decision: Decision) -> tuple[set[IPAddress], dict[str, str]]:
        """Return the IPs to announce immediately, and the conflicts to record afterwards.

        These are new IPs and those whose status names another Node. New IPs in a separate subnet are left to
        the delayed announcement of ``HostAddresses``, because their routes are installed later.
        """
        before, rivals = self.done.decision.links, {}
        announce = {ip for ip, subnet in decision.links.items() if subnet is None and ip not in before}
        for key, egress in decision.here.items():
            if egress.holder not in ("", self.done.node) and egress.ip in decision.links:
                rivals[key] = f"{egress.holder} {egress.ip}"
                if self._rivals.get(key) != rivals[key]:
                    announce.add(egress.ip)
        return announce, rivals


def _host_view(decision: Decision, keys: Collection[str]) -> object:
    """Return the parts of a decision on which the host's state depends, if only ``keys`` can differ."""
    here = {key: (each.text, each.age) for key in keys if (each := decision.here.get(key))}
    return decision.ips, decision.links, here
