"""Run instead of the Egress reconciler, if the traffic mode or this host keeps Egress from working."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import msgspec

from agent.config import Settings
from agent.core.interfaces import InterfaceStore
from agent.core.nodes.annotation import annotate_node
from agent.core.nodes.objects import REFUSED_ANNOTATION
from agent.core.providers import UsedEgress
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.results import ProgrammerError
from agent.features.egress.exceptions import ExceptCIDRs
from agent.features.egress.flows import EgressFlows
from agent.features.egress.inputs import Egress, by_address
from agent.features.egress.parts import Groups
from agent.features.egress.placer import Cluster
from agent.features.egress.pools import ALL_NODES, Pools
from agent.features.egress.resolver import Resolver
from agent.features.egress.status import Report, Reporter
from agent.features.egress.usage import Usage
from agent.net.model import IPAddress
from apis.antrea.egresses import EgressStatus
from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from client.rest import RestClient
from runtime.health import Severity
from runtime.pace import run_steps
from runtime.timeouts import wait_for
from runtime.workqueue import ReconcileLoop

_REASONS_SIZE = 50_000  # characters in total; a Node's annotations are limited to 256 KiB


class _WithoutAddresses(Resolver):
    """Treats every Egress as having no address. One that has not been received yet counts as strict."""

    def _egress(self, name: str) -> Egress | None:
        unknown = Egress(name, "", "", "", "", "", None, EgressStatus(), strict=True)
        known = unknown if self.is_awaited(name) else self.egresses.objects.get(name)
        if known is None or not known.strict or name not in self.groups.egress_groups:
            return None
        return msgspec.structs.replace(unknown, created=known.created, destinations=known.destinations)


class StrictDrops:
    """Gives a Node without Egress IPs the flows of Egresses that have no address. Strict ones drop.

    It waits for neither gossip nor the host, and ``declare`` and ``install`` not even for the Kubernetes API.
    """

    def __init__(
        self,
        programmer: FlowProgrammer,
        egresses: Informer[Egress],
        exceptions: ExceptCIDRs,
        groups: Groups,
        interfaces: InterfaceStore,
    ) -> None:
        self.synced = asyncio.Event()
        self.loop = ReconcileLoop("egress-drops", self._reconcile, expected=(OSError, ProgrammerError))
        self._programmer, self._exceptions = programmer, exceptions
        self._resolver = _WithoutAddresses(programmer.node.name, egresses, groups, interfaces)
        self._flows = EgressFlows(programmer, programmer.node)
        self._flows.install_static(())
        self._excepted = exceptions.configured
        self._usage = Usage(programmer.node.name)
        self._one_at_a_time = asyncio.Lock()
        self._resolver.on_change(self.loop.trigger)
        exceptions.on_change(self.loop.trigger)

    def _steps(self) -> Iterator[None]:
        yield from self._resolver.read_changes()
        yield from self._resolver.resolve({}, frozenset(), Cluster())
        self._resolver.changed.clear()
        yield from self._flows.build((), self._resolver.decision().pods)

    def declare(self) -> None:
        list(self._steps())
        decision = self._resolver.decision()
        self._flows.install_static(self._excepted if decision.pods else ())
        self._flows.apply((), decision.pods)
        self._usage = Usage(self._resolver.node, decision, excepted=self._excepted)

    async def install(self) -> None:
        async with self._one_at_a_time:
            await run_steps(self._steps())
            if self._resolver.decision().pods:
                self._excepted = await self._exceptions.networks()
            self.declare()
        await self._programmer.commit()

    def used_by(
        self, source: IPAddress, mark: int, destination: IPAddress | None = None
    ) -> UsedEgress | None:
        """Return the Egress that drops a local Pod's packet."""
        pod = self._resolver.interfaces.by_ip(source)
        return self._usage.of_pod((pod.key, source.version), destination) if pod else None

    def by_number(self, number: int) -> UsedEgress | None:
        return None

    async def caught_up(self, timeout: float) -> bool:
        try:
            await wait_for(self.install(), timeout)
        except (TimeoutError, ProgrammerError):
            return False
        return True

    async def _reconcile(self) -> None:
        if self._resolver.egresses.synced and self._exceptions.known:
            await self.install()
            self.synced.set()


class UnsupportedMode:
    """Says in the status of each Egress why it has no effect. One agent reports for each Egress."""

    def __init__(
        self,
        settings: Settings,
        egresses: Informer[Egress],
        pools: Pools,
        reporter: Reporter,
        kube: RestClient,
        host_problem: str,
        groups: Groups,
    ) -> None:
        """``host_problem`` says why this Node cannot run Egress in a mode that supports it."""
        self._egresses, self._pools, self._reporter = egresses, pools, reporter
        self._kube, self._host_problem, self._groups = kube, host_problem, groups
        self._warned: set[tuple[str, bool]] = set()  # Egress names, and whether each was strict
        if host_problem:
            self._problem = self._strict_problem = f"{pools.node}: {host_problem} Then restart its agent."
        else:
            bridging = settings.config.enable_bridging_mode
            mode = "enableBridgingMode" if bridging else f"trafficEncapMode {settings.traffic_mode.value}"
            self._problem = f"an Egress has no effect with {mode}; change that setting, or delete the Egress"
            self._strict_problem = (
                f"an Egress has no address with {mode}, so strictEnforcement drops its traffic; "
                "change that setting, or delete the Egress"
            )
            if settings.traffic_mode.chained and not settings.pod_cidrs:
                self._strict_problem += (
                    ". That includes traffic to other Nodes' Pods outside the Nodes' Pod CIDRs, "
                    "until you set podCIDRs in antrea-agent.conf"
                )
        self._loop = ReconcileLoop(
            "egress", self._reconcile, expected=(ApiError, ConnectionFailed), severity=Severity.WARNING
        )
        for source in (egresses, pools):
            source.on_change(self._loop.trigger)
        groups.on_egress_groups(self._loop.trigger)

    async def run(self) -> None:
        await self._pools.ready()
        await self._loop.run()

    async def _reconcile(self) -> None:
        rings = await self._pools.rings()
        ring = rings[ALL_NODES]
        reports = {}
        for key, egress in by_address(self._egresses.objects.values()).items():
            # During a change of the mode, the Node in the status may still serve the Egress.
            holder = egress.holder
            if self._pools.node == (holder if holder in ring.members else ring.owner(egress.text)):
                problem = self._strict_problem if egress.strict else self._problem
                reports[key] = Report(
                    problem=problem, wanted=egress.text, instead_of=holder, listed=egress.listed
                )
        self._reporter.report(reports)
        if self._host_problem and self._egresses.synced:
            self._warn_about_local_pods()
            await self._refuse_ips({name for name, each in rings.items() if self._pools.node in each.members})

    def _warn_about_local_pods(self) -> None:
        """Record Events, because the status looks healthy while another Node has the address."""
        egresses, groups = self._egresses.objects, self._groups.egress_groups
        affected = {(name, egress.strict) for name, egress in egresses.items() if groups.get(name)}
        for name, strict in affected - self._warned:
            effect = "drops the traffic of" if strict else "has no effect on"
            message = f"The Egress {effect} Pods on Node {self._problem}"
            self._reporter.warn(egresses[name], "NodeWithoutEgress", message)
        self._warned = affected

    async def _refuse_ips(self, pools: set[str]) -> None:
        """Make the other agents skip this Node for the IPs of these pools (see ``unassignable_ips``)."""
        node, egresses = self._pools.node, by_address(self._egresses.objects.values()).values()
        ips = sorted({str(one.ip) for one in egresses if one.text and one.pool and one.pool in pools})
        reasons = {ip: self._host_problem[: max(1, _REASONS_SIZE // len(ips))] for ip in ips}
        if reasons != self._pools.refused.of(node):
            annotations = {REFUSED_ANNOTATION: msgspec.json.encode(reasons).decode() if reasons else None}
            await annotate_node(self._kube, node, annotations)
