"""What is computed is served: to agents, by node, and to people who ask about Pods and groups."""

from __future__ import annotations

from apis.controlplane import reports
from apiserver.admission import Handler
from apiserver.agentwatch import AgentWatch
from apiserver.server import ApiServer
from controller.api import groups, policies, queries, resources
from controller.feature import Feature
from controller.networkpolicy import admission, staging
from controller.shared import Controller
from controller.status.realization import REALIZED, Realization
from runtime.tasks import Supervisor


class NetworkPolicy(Feature):
    webhooks = ("/mutate/namespace", staging.PATH)

    def __init__(self, controller: Controller) -> None:
        super().__init__(controller)
        self.realization = Realization(controller.exchange, self._concerns)
        controller.exchange.topics[REALIZED] = self.realization
        controller.published.append(self.realization.published)
        self._agents = AgentWatch(controller.stores, policies.AGENT_STORES, controller.markers.known)

    def _concerns(self, policy: str, node: str) -> bool:
        stored = self.controller.stores.get(resources.NETWORK_POLICIES.store, ("", policy))
        return stored is not None and node in (stored.record.span or ())

    def serve(self, server: ApiServer) -> None:
        graph, ask = self.controller.graph, self.controller.pump.ask
        for endpoint in (
            *policies.endpoints(self.controller.stores, self.realization),
            *groups.endpoints(graph, ask),
        ):
            server.register(endpoint)
        queries.register(server, graph, ask)
        server.path("/agentwatch", self._agents.serve, long_running=True)
        server.path(reports.PATH, policies.AgentReports(self.controller.stores, self.realization).serve)

    def admit(self, path: str) -> Handler:
        return staging.validate if path == staging.PATH else admission.mutate

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("beats", self._agents.beat)
