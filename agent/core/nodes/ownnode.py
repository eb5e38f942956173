"""Follow the facts about this Node from which ``NodeConfig`` was built.

Every feature treats ``NodeConfig`` as constant, so the agent restarts when one of these facts changes. It
does so only if it can start with the new facts. Until then it keeps enforcing policies, and refuses new Pods.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from pyroute2 import IPRoute

from agent.core.nodes.controller import NodeController
from agent.core.nodes.knownnode import cache_node, get_node
from agent.core.nodes.objects import NodeFacts
from agent.core.nodes.prepare import NodeSettings, check_pod_cidrs, usable_pod_mtu
from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.host.transport import MissingPrerequisite, Transport, find_transport
from agent.net.model import NodeConfig
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from runtime import log
from runtime.errors import ConfigurationError
from runtime.loopclock import loop_time
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

SETTLE = 2.0  # seconds for which a change must last; a network manager applies one in several steps


class OwnNode:
    """Calls ``restart`` after a change. ``problem`` says why a new Pod would have no working network."""

    def __init__(
        self,
        settings: NodeSettings,
        run_dir: Path,
        config: NodeConfig,
        kube: RestClient,
        nodes: NodeController,
        netlink: Netlink,
        restart: Callable[[], None],
    ) -> None:
        self._settings, self._run_dir, self._config, self._kube = settings, run_dir, config, kube
        self._nodes, self._netlink, self._restart = nodes, netlink, restart
        self._watched: NodeFacts | None = NodeFacts(config.name, config.node_ips, (), config.pod_cidrs)
        self._since = 0.0  # when ``problem`` last changed
        self.problem: str | None = None
        self.loop = ReconcileLoop("own-node", self._reconcile, expected=(OSError,), resync=60)
        self._host = netlink.watch.follow(HostSubscription(self.loop.trigger_now))
        nodes.on_change(self._on_nodes)

    def _on_nodes(self) -> None:
        if (known := self._nodes.known) is not None and known.get(self._config.name) is not self._watched:
            self._watched = known.get(self._config.name)
            self.loop.trigger_now()

    async def _reconcile(self) -> float | None:
        node = self._watched
        if self.problem:  # the watch hangs if its connection used an address that is gone
            with suppress(ApiError, ConnectionFailed, ValueError):
                node = await get_node(self._kube, self._config.name)
        if node is None:
            self._report(f"The Node {self._config.name} was deleted. Restart kubelet to register it again.")
            return None
        try:
            changes = await self._changes(node)
        except (MissingPrerequisite, ConfigurationError) as error:
            self._report(str(error))
            return SETTLE
        self._report(f"The agent is about to restart, because {', and '.join(changes)}." if changes else None)
        if changes and loop_time() - self._since >= SETTLE:
            await cache_node(self._run_dir, node)
            self._restart()
        return SETTLE / 4 if changes else None

    async def _changes(self, node: NodeFacts) -> list[str]:
        """Describe each changed fact. Raises MissingPrerequisite or ConfigurationError for unusable ones."""
        config, chained = self._config, self._config.traffic_mode.chained
        if not node.suffices(needs_cidr=not chained):
            missing = "podCIDR in spec.podCIDRs" if node.node_ips else "address in status.addresses"
            raise MissingPrerequisite(f"Node {node.name} has no {missing}.")
        pod_cidrs = () if chained else node.pod_cidrs
        check_pod_cidrs(node, pod_cidrs)
        transport = await self._netlink.run(lambda ipr: self._find_transport(ipr, node))
        self._host.links = frozenset({transport.device})
        usable_pod_mtu(self._settings, node, transport)
        facts: dict[str, tuple[Iterable[object], Iterable[object]]] = {
            "Node IP": (config.node_ips, node.node_ips),
            "Pod CIDR": (config.pod_cidrs, pod_cidrs),
            "transport address": (config.transport_ips, transport.ips),
            "transport subnet": (config.transport_subnets, transport.subnets),
            "transport MTU": ([config.transport_mtu], [transport.mtu]),
        }
        return [
            f"the {name} changed from {','.join(map(str, old))} to {','.join(map(str, new))}"
            for name, (old, new) in facts.items()
            if set(old) != set(new)
        ]

    def _find_transport(self, ipr: IPRoute, node: NodeFacts) -> Transport:
        settings, config = self._settings, self._config
        interface, subnets = settings.transport_interface, settings.transport_subnets
        found = find_transport(
            ipr, interface, node.node_ips, config.gateway_name, subnets, config.transport_ips
        )
        had = {subnet.version for subnet in config.transport_subnets}
        needed = had & {ip.version for ip in config.gateway_ips} & {ip.version for ip in node.node_ips}
        if lost := needed - {subnet.version for subnet in found.subnets}:
            raise MissingPrerequisite(
                f"The host has lost its IPv{min(lost)} transport address: restore it, or check the Node's "
                "status.addresses and kubelet's --node-ip."
            )
        return found

    def _report(self, problem: str | None) -> None:
        if problem == self.problem:
            return
        self.problem, self._since = problem, loop_time()
        if problem:
            logger.warning("%s New Pods have to wait", problem)
        else:
            logger.info("The Node has its previous addresses and MTU again")
