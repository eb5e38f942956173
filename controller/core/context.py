"""The components that all controller features share, built once in dependency order.

watches ──▶ batch processor ──▶ stores ──▶ API server ──▶ agents, kubectl, antctl
"""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import Final, TypeVar

from apis.record import Change
from apiserver.diagnostics.paths import register_diagnostics
from apiserver.dynamiccertificates.publication import Publisher
from apiserver.dynamiccertificates.serving import Certificates
from apiserver.server import ApiServer
from apiserver.stores import Stores
from client.endpoint import Endpoint
from client.kubernetes import KubernetesClient, KubernetesLeadersClient
from client.leaderelection.lease import Leadership
from client.resources import NODES
from computation.graph import Graph
from controller.config import Environment, Settings
from controller.config.limits import SHARED_RESOURCES
from controller.core.informers import sources, sync_metrics
from controller.core.informers.batch_processor import BatchProcessor
from controller.core.informers.markers import Markers
from controller.core.informers.watches import Watches
from controller.core.pods.checkpoints import Checkpoints
from controller.core.pods.claims import Claims
from controller.core.pods.holds import HoldPlanner
from controller.core.pods.progress import Progress
from controller.core.replicas.contact import ApiContact
from controller.core.replicas.health import ReplicaHealth
from controller.core.replicas.replication import PATH, ReportReplicator
from runtime import log, version
from runtime.tasks import Supervisor

logger = log.get("controller")

ALWAYS_ALLOWED: Final = ("/healthz", "/livez", "/readyz")

AnyFeature = TypeVar("AnyFeature")


class Controller:
    def __init__(
        self, supervisor: Supervisor, settings: Settings, environment: Environment, endpoint: Endpoint
    ) -> None:
        """Build the components without any network I/O. ``endpoint`` is the Kubernetes API server."""
        value = settings.config
        self.supervisor = supervisor
        self.settings = settings
        self.environment = environment
        self.features: list[object] = []  # those created so far; see ``find``

        self.kube = KubernetesClient(endpoint, user_agent=f"antrea-controller/{version.FULL}")
        supervisor.on_close("the connections to the Kubernetes API", self.kube.close)
        # The Lease has its own connections, so that a renewal needs no handshake when reviews use all others.
        lease_client = KubernetesClient(endpoint, self.kube.user_agent)
        supervisor.on_close("the Lease's API connections", lease_client.close)
        self.leadership = Leadership(
            lease_client,
            environment.namespace,
            environment.pod,
            lease_seconds=value.leader_election.lease_seconds,
        )
        # Another client, for leader-only writes.
        self.leader = KubernetesLeadersClient(endpoint, self.kube.user_agent, self.leadership)
        supervisor.on_close("the leader's API connections", self.leader.close)
        self.exchange = ReportReplicator()  # shares agent reports between replicas

        self.graph = Graph(warn=lambda sentence: logger.warning("%s", sentence), fail_closed=True)
        sync_metrics.export_queue_lengths(self.graph.pending_count)
        self.watches = Watches()
        SHARED_RESOURCES.track("input_queue", self.watches.queue.usage)
        sources.follow(self.watches, self.graph)
        self.watches.also(NODES, self.leadership.node_changed)
        self.stores = Stores()
        # Subscribers to computed changes. The stores come first.
        self.published: list[Callable[[list[Change]], object]] = [self.stores.publish]
        self.markers = Markers(self.stores.mark, self.watches.inputs["pods"].knows)
        self.checkpoints = Checkpoints(
            self.graph, self.stores, self.watches, self.markers, Progress(self.exchange)
        )
        self.pump = BatchProcessor(
            self.graph,
            self.watches.queue,
            self.watches.inputs,
            self.watches.applications,
            self._publish,
            self.markers.settled,
            self.stores.batch,
            self.checkpoints.finish,
        )
        planner = HoldPlanner(self.graph, self.stores, self.checkpoints)
        self.published.append(planner.published)
        self.forwarded_ports = planner.forwarded
        self.claims = Claims(self.checkpoints, planner, self.pump.ask_together, value.wait_for_other_nodes)
        self.replicas = ReplicaHealth(
            environment.pod or socket.gethostname(),
            self.exchange,
            ApiContact(self.kube, environment.namespace),
            self.stores,
            lambda: self.pump.synced.is_set() and not supervisor.stopping,
        )

        self.certificates = Certificates(
            self.kube, environment.namespace, value.run_dir, value.self_signed, settings.tls_key_type
        )
        self.publisher = Publisher(self.kube, environment.namespace)
        self.server = ApiServer(
            title="Antrea", version=version.document(), stores=self.stores, always_allow=ALWAYS_ALLOWED
        )
        self.server.path(PATH, self.exchange.serve, long_running=True)
        register_diagnostics(self.server, with_metrics=value.metrics)
        self.server.health.add(
            "informer-sync",
            lambda: None if self.pump.synced.is_set() else "the first state is not computed yet",
            live=False,
        )

    def _publish(self, changes: list[Change]) -> None:
        for hear in self.published:
            hear(changes)

    def find(self, kind: type[AnyFeature]) -> AnyFeature | None:
        """Return an already created feature by its class or interface, or None if it is disabled."""
        return next((feature for feature in self.features if isinstance(feature, kind)), None)
