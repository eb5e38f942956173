"""Serve the controller's info and support bundle, and maintain the controller and agent info objects."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from apis.antrea.health import API_SERVICES
from apiserver.admission import Handler
from apiserver.server import ApiServer
from client.leaderelection.leader_tasks import Work
from client.resources import NODES
from controller.core.context import Controller
from controller.core.feature import Feature
from controller.core.informers.watches import Watches
from controller.features.infos import admission, system
from controller.features.infos.agents import AgentInfos
from controller.features.infos.bundles import support_bundles
from controller.features.infos.controller import ControllerInfo, InfoWriter
from controller.features.infos.paths import FeatureGatesPath
from runtime.health import Finding


class Infos(Feature):
    webhooks = (admission.PATH,)

    def __init__(self, controller: Controller) -> None:
        super().__init__(controller)
        self._agents = AgentInfos(controller.leader)
        self._gates = FeatureGatesPath(
            controller.kube, controller.environment.namespace, controller.settings.gates
        )
        self._info = ControllerInfo(
            controller.stores,
            controller.environment,
            controller.settings.config.api_port,
            self._connected,
            lambda: controller.publisher.missing,
            controller.replicas.findings,
        )

    def _connected(self) -> int:
        """Return the number of Nodes with an open watch."""
        return len(self.controller.stores.watching_nodes())

    def add_watches(self, watches: Watches) -> None:
        watches.also(NODES, self._agents.seen)

    def serve(self, server: ApiServer) -> None:
        controller = self.controller
        bundles = support_bundles(controller.stores, self._info)
        controller.supervisor.on_close("the support bundle", bundles.close)
        for endpoint in system.endpoints(self._info, self._gates, bundles):
            server.register(endpoint)
        server.path("/featuregates", self._gates.serve)

    def admit(self, path: str) -> Handler:
        return admission.GateWarnings(self._gates, self.controller.settings.gates)

    def findings(self) -> Iterator[Finding]:
        if missing := self.controller.publisher.missing:
            yield Finding(API_SERVICES, missing)

    def leader_tasks(self) -> Mapping[str, Work]:
        return {
            "controller-info": InfoWriter(self.controller.leader, self._info).run,
            "agent-infos": lambda: self._agents.run(self.controller.pump.synced),
        }
