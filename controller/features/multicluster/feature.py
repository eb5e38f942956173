"""Feed LabelIdentities and ClusterInfoImports, which antrea-mc-controller writes, into the computation."""

from __future__ import annotations

from apis.multicluster import stretched
from client.resources import CLUSTER_INFO_IMPORTS, LABEL_IDENTITIES
from controller.core.feature import Feature
from controller.core.informers.inputs import Key
from controller.core.informers.watches import Watches
from runtime import log

logger = log.get(__name__)


class Multicluster(Feature):
    gates = ("Multicluster",)

    def add_watches(self, watches: Watches) -> None:
        watches.compute(CLUSTER_INFO_IMPORTS, stretched.CLUSTER_INFO_IMPORTS, self._set_cluster)
        if self.controller.settings.stretches_policies:
            watches.compute(LABEL_IDENTITIES, stretched.LABEL_IDENTITIES, self._set_identity)

    def _set_cluster(self, key: Key, value: stretched.ClusterInfoImport | None) -> None:
        controller = self.controller
        if key[0] == (controller.settings.config.multicluster.namespace or controller.environment.namespace):
            controller.graph.cluster_set.set_cluster(key[1], value.peer() if value else None)
            controller.graph.cluster_set.set_disconnected(key[1], value.disconnected() if value else None)

    def _set_identity(self, key: Key, value: stretched.LabelIdentity | None) -> None:
        if value and not value.spec.is_valid:
            logger.warning("LabelIdentity %s has an invalid label or ID; its Pods count as unknown", key[1])
        self.controller.graph.cluster_set.set_identity(key[1], value.spec if value else None)
