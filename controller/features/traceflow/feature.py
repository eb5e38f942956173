"""Assign tags to Traceflows, end them, and serve LocalTraceflows."""

from __future__ import annotations

from collections.abc import Mapping

from apiserver.admission import Handler
from apiserver.server import ApiServer
from client.leaderelection.leader_tasks import Work
from controller.config.limits import SHARED_RESOURCES
from controller.core.feature import Feature
from controller.core.informers.watches import Watches
from controller.features.traceflow import assignment, tags
from controller.features.traceflow.admission import TraceflowRules
from controller.features.traceflow.local import LocalTraceflows
from controller.features.traceflow.lookup import Lookup
from controller.features.traceflow.own_node import OwnPodsOnly


class Traceflow(Feature):
    gates = ("Traceflow",)
    webhooks = ("/validate/traceflow",)

    def add_watches(self, watches: Watches) -> None:
        self._traces = assignment.table(watches)
        self._lookup = Lookup(self.controller.graph, self.controller.pump, watches)

    def serve(self, server: ApiServer) -> None:
        limit, lookup = self.controller.settings.config.namespace_limits.local_traceflows, self._lookup
        server.register(
            LocalTraceflows(self.controller.kube, self._traces, limit, lookup.tier_of, lookup.pod_ips)
        )
        SHARED_RESOURCES.track("traceflow_tags", lambda: tags.usage(self._traces.heard.values()))

    def admit(self, path: str) -> Handler:
        return OwnPodsOnly(self.controller, TraceflowRules(self.controller.kube))

    def leader_tasks(self) -> Mapping[str, Work]:
        return {"traceflows": self._assign}

    async def _assign(self) -> None:
        pool = tags.Tags(self.controller.settings.config.namespace_limits.traceflow_tags)
        await assignment.Assignment(self.controller.leader, self._traces, self._lookup.find_pod, pool).run()
