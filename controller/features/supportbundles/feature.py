"""The SupportBundleCollection feature."""

from __future__ import annotations

from collections.abc import Mapping

from apiserver.admission import Handler
from apiserver.server import ApiServer
from client.leaderelection.leader_tasks import Work
from controller.core.admission.secret_access import SecretAccess
from controller.core.api import policies
from controller.core.feature import Feature
from controller.core.informers.watches import Watches
from controller.core.status.writer import Statuses
from controller.features.supportbundles.admission import SupportBundleCollections, SupportBundleRules
from controller.features.supportbundles.collections import BUNDLES, Collections
from runtime.tasks import Supervisor


class SupportBundleCollection(Feature):
    gates = ("SupportBundleCollection",)
    webhooks = ("/validate/supportbundlecollection",)

    def add_watches(self, watches: Watches) -> None:
        controller = self.controller
        self._table = watches.add(SupportBundleCollections())
        self._collections = Collections(
            controller.kube,
            Statuses(controller.leader, name="support-bundle-status"),
            self._table,
            controller.stores.publish,
            controller.exchange,
        )
        controller.exchange.topics[BUNDLES] = self._collections

    def serve(self, server: ApiServer) -> None:
        server.register(policies.collections(self.controller.stores, self._collections.report))

    def admit(self, path: str) -> Handler:
        return SupportBundleRules(self._table, SecretAccess(self.controller.kube))

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("support-bundle-collections", self._collections.run)

    def leader_tasks(self) -> Mapping[str, Work]:
        return {"support-bundle-statuses": self._collections.statuses.run}
