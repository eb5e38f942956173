"""External IPs of this node: who has them, and what follows for pods and Services.

    Kubernetes API ─▶ Egresses, pools, Services ─┐
    NodeController ─▶ nodes, their labels ───────┼▶ EgressController, ServiceController ─▶ host, flows, status
    gossip ─────────▶ who is alive ──────────────┘

Egress needs the tunnel between nodes, ServiceExternalIP does not (Antrea v2.7).
"""

from __future__ import annotations

from typing import Protocol

from agent.config import Settings
from agent.egress import views
from agent.egress.controller import EgressController
from agent.egress.crossing import EARLIER_TABLE
from agent.egress.exceptions import Exceptions
from agent.egress.inputs import KEY_SECRET, Egress, Pool, read_egress, read_key, read_pool
from agent.egress.parts import Datapath, Groups
from agent.egress.pools import Memberlist, Nodes, Pools
from agent.egress.refusals import Refusals
from agent.egress.services import Answering, ServiceController, with_external_ip
from agent.egress.status import Reporter
from agent.interfaces import InterfaceStore
from agent.localapi.answers import Answer
from agent.nodes import nft
from agent.services.watches import ServiceWatches
from client.reflector import Handler, Reflector
from client.resources import EGRESSES, EXTERNAL_IP_POOLS, SECRETS
from client.rest import RestClient
from client.table import Table
from runtime import log
from runtime.tasks import OnCrash, Supervisor

logger = log.get(__name__)

PATIENCE = 1.0  # seconds that a pod waits for its Egress; where that fails it starts all the same


class Gossip(Memberlist, Protocol):
    """``agent.memberlist.Memberlist`` is one."""

    def set_urgent(self, urgent: bool) -> None: ...

    async def run(self) -> None: ...

    async def leave(self) -> None: ...


class Host(Answering, Protocol):
    """``agent.hostips.HostAddresses`` is one."""

    def insist(self) -> None: ...

    async def run(self) -> None: ...


class ExternalIPs:
    """``answers`` are those of the local API, by path."""

    def __init__(
        self,
        settings: Settings,
        kube: RestClient,
        nodes: Nodes,
        gossip: Gossip,
        host: Host,
        *,
        watches: ServiceWatches,
        groups: Groups,
        interfaces: InterfaceStore,
        datapath: Datapath | None,
    ) -> None:
        """``datapath``: None where no pod leaves with an Egress IP."""
        self._settings = settings
        self._kube = kube
        self._nodes = nodes
        self._gossip = gossip
        self._alive = gossip.alive
        gossip.on_change(self._heard)
        self._host = host
        node = settings.node_name
        self._keys: Table[bytes] = Table("Secret", read_key)
        self._keys.on_change(self._tell_key)
        self._pools: Table[Pool] = Table("ExternalIPPool", read_pool)
        self._pools.on_change(lambda: gossip.set_urgent(bool(self._pools.objects)))
        pools = Pools(node, self._pools, nodes, gossip)
        self.answers: dict[str, Answer] = {"/memberlist": views.memberlist(nodes, gossip)}
        self.cluster_ips = watches.cluster_ips
        services = watches.services.part(with_external_ip)
        self.egress: EgressController | None = None
        if datapath is not None:
            self._egresses: Table[Egress] = Table("Egress", read_egress)
            self._reporter = Reporter(kube, node, self._egresses, pools.hears_most)
            self._refusals = Refusals(kube, node, lambda: pools.refused, datapath.addresses)
            self.egress = EgressController(
                node,
                self._egresses,
                pools,
                Exceptions(settings.config.egress.exceptions, nodes, services, watches.cluster_ips),
                groups,
                interfaces,
                datapath,
                self._reporter,
                marks=settings.run_dir / "egress-marks",
                default_limit=settings.config.egress.most_ips,
                separate_subnets=settings.gates.enabled("EgressSeparateSubnet"),
                traffic_shaping=settings.gates.enabled("EgressTrafficShaping"),
                refusals=self._refusals,
            )
        self.services: ServiceController | None = None
        if settings.gates.enabled("ServiceExternalIP"):
            self.services = ServiceController(node, services, watches.endpoints, pools, host)
            self.answers["/serviceexternalip"] = views.service_external_ips(self.services)

    async def before_traffic(self, pod_uid: str) -> None:
        """A pod's packets leave with the address of its Egress from the first one on."""
        if self.egress is not None and not await self.egress.caught_up(PATIENCE):
            logger.warning("The pod with uid %s starts before its Egress is in force", pod_uid or "(unknown)")

    def _heard(self) -> None:
        """Whoever is back may have taken this node for dead, and its addresses."""
        back, self._alive = self._gossip.alive - self._alive, self._gossip.alive
        if back:
            self._host.insist()

    def _tell_key(self) -> None:
        """A Secret that is deleted changes nothing: the controller will make it again with the same key."""
        key = self._keys.objects.get(f"{self._settings.namespace}/{KEY_SECRET}")
        if key is not None:
            self._gossip.set_key(key)

    def hold_back(self) -> None:
        """The switch knows nothing, and the first flows come before it is clear which pods leave how."""
        if self.egress is not None:
            self.egress.hold_back()

    async def known(self) -> None:
        """Until all flows that Egresses need are wanted."""
        if self.egress is not None:
            await self.egress.synced.wait()

    def start(self, supervisor: Supervisor) -> None:
        """Once the switch has its connection. Gossip goes on until the others have been told of the end."""
        own = supervisor.child("external-ips")

        def follow(name: str, path: str, table: Handler, field_selector: str = "") -> None:
            # None is optional: an API server without the resource does not say that there are no objects.
            own.start(name, Reflector(self._kube, path, table, field_selector=field_selector).run)

        own.on_close("gossip", self._leave)
        follow(
            "gossip-key",
            SECRETS.path(namespace=self._settings.namespace),
            self._keys,
            f"metadata.name={KEY_SECRET}",
        )
        follow("externalippools", EXTERNAL_IP_POOLS.path(), self._pools)
        supervisor.start("gossip", self._gossip.run)
        supervisor.start("host-addresses", self._host.run)
        if self.egress is not None:
            follow("egresses", EGRESSES.path(), self._egresses)
            own.start("egress", self.egress.run)
            own.start("egress-status", self._reporter.run)
            own.start("earlier-egress-marks", self._remove_earlier, OnCrash.REPORT)
            own.start("refused-egress-ips", self._refusals.run)
        if self.services is not None:
            own.start("service-external-ips", self.services.run)

    async def _remove_earlier(self) -> None:
        """With the flows of earlier agents marks crossed in another way."""
        await self.known()
        table = nft.Table(EARLIER_TABLE)
        if await table.exists():
            await table.remove()

    async def _leave(self) -> None:
        """Says goodbye for a node that is being drained or removed: the others take its addresses before
        it goes. Any other agent is about to be back, and all goes on as it is until then."""
        node = (self._nodes.known or {}).get(self._settings.node_name)
        if self._nodes.known is None or (node is not None and not (node.cordoned or node.leaving)):
            return
        if self.egress is not None:
            await self.egress.hand_over(self._gossip.leave)
        else:
            await self._gossip.leave()
