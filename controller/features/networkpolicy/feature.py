"""Serve computed policies and Nodes to agents, and Pod and group queries to users."""

from __future__ import annotations

from collections.abc import Mapping

from apis.controlplane import holds, nodes, reports
from apis.controlplane.records import PolicyRecord
from apiserver.admission import ALLOWED, Handler
from apiserver.agentwatch import AgentWatch
from apiserver.server import ApiServer
from client.leaderelection.leader_tasks import Work
from controller.core.admission import limits
from controller.core.api import policies, resources
from controller.core.context import Controller
from controller.core.feature import Feature
from controller.core.informers.watches import Watches
from controller.core.providers import PolicyProvider
from controller.core.status.realization import REALIZED, Realization
from controller.features.networkpolicy import admission, groups, queries, staging
from controller.features.networkpolicy.channel import AgentChannels
from controller.features.networkpolicy.events import FailureEvents
from controller.features.networkpolicy.metrics import UnrealizedPolicies
from controller.features.networkpolicy.nodes import NODE_SUMMARIES, NodePublisher
from controller.features.networkpolicy.subjects import SubjectPublisher
from runtime.tasks import Supervisor


class NetworkPolicy(Feature, PolicyProvider):
    webhooks = ("/mutate/namespace", staging.PATH, limits.PATH)

    def __init__(self, controller: Controller) -> None:
        super().__init__(controller)
        self.realization = Realization(controller.exchange, self._concerns)
        controller.exchange.topics[REALIZED] = self.realization
        controller.published.append(self.realization.published)
        self.limits = limits.PolicyLimits(controller.settings.config.namespace_limits)
        self._events = FailureEvents(controller.leader, self.realization, self._record)
        self._unrealized = UnrealizedPolicies(self.realization, self._record)
        self.realization.failed = self._failed
        controller.published.append(self._unrealized.published)
        controller.published.append(self._events.published)
        self._nodes = NodePublisher(controller.stores)
        self._agents = AgentWatch(
            controller.stores,
            policies.AGENT_STORES,
            controller.markers.known,
            optional={(nodes.PARAMETER, nodes.FORMAT): NODE_SUMMARIES},
            checkpoint=controller.checkpoints.first,
            confirmations={NODE_SUMMARIES.store: self._nodes.confirmation},
        )
        self._channels = AgentChannels(controller, self._agents)

    def add_watches(self, watches: Watches) -> None:
        watches.add(self._nodes.table)

    def _failed(self, policy: str) -> None:
        self._events.failed(policy)
        self._unrealized.failed(policy)

    def _record(self, policy: str) -> PolicyRecord | None:
        stored = self.controller.stores.get(resources.NETWORK_POLICIES.store, ("", policy))
        return stored.record if stored is not None and isinstance(stored.record, PolicyRecord) else None

    def _concerns(self, policy: str, node: str) -> bool:
        stored = self.controller.stores.get(resources.NETWORK_POLICIES.store, ("", policy))
        return stored is not None and node in (stored.record.span or ())

    def serve(self, server: ApiServer) -> None:
        graph, ask = self.controller.graph, self.controller.pump.ask
        for endpoint in (
            *policies.endpoints(self.controller.stores, self.realization, self._channels.note_older_agent),
            *groups.endpoints(graph, ask),
        ):
            server.register(endpoint)
        queries.register(server, graph, ask)
        server.path(holds.PATH, self._channels.serve, long_running=True)
        server.path(reports.PATH, policies.AgentReports(self.controller.stores, self.realization).serve)

    def admit(self, path: str) -> Handler:
        if path == limits.PATH:
            return self.limits.guard(lambda _: ALLOWED)
        return staging.validate if path == staging.PATH else admission.mutate

    def leader_tasks(self) -> Mapping[str, Work]:
        return {"policy-subjects": self._publish_subjects, "policy-events": self._events.run}

    async def _publish_subjects(self) -> None:
        controller = self.controller
        namespace = controller.environment.namespace
        with_peers = controller.settings.config.wait_for_other_nodes
        await SubjectPublisher(
            controller.leader, namespace, controller.graph, controller.pump.synced, with_peers
        ).run()

    def start(self, supervisor: Supervisor) -> None:
        checkpoints, claims = self.controller.checkpoints, self.controller.claims
        supervisor.start("checkpoints", checkpoints.catch_up.run)
        supervisor.start("ended-pods", checkpoints.tidy.run)
        supervisor.start("pod-claims", claims.starting.run)
        supervisor.start("pod-holds", claims.held.run)
        supervisor.on_close("the agents' channels", self._channels.close)
        supervisor.start("beats", self._agents.beat)
        supervisor.start("node-summaries", self._nodes.run)
        supervisor.start("unrealized-policies", self._unrealized.run)
