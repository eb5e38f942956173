"""Assign tags to Traceflows, end them, and serve LocalTraceflows."""

from __future__ import annotations

from collections.abc import Mapping

from apiserver.admission import Handler
from apiserver.server import ApiServer
from controller.feature import Feature
from controller.informers.watches import Watches
from controller.limits import SHARED_RESOURCES
from controller.nodeidentity.traceflows import OwnPodsOnly
from controller.replicas.leader_tasks import Work
from controller.traceflow import assignment, tags
from controller.traceflow.admission import TraceflowRules
from controller.traceflow.local import LocalTraceflows
from controller.traceflow.lookup import Lookup


class Traceflow(Feature):
    gates = ("Traceflow",)
    webhooks = ("/validate/traceflow",)

    def follow(self, watches: Watches) -> None:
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

    def duties(self) -> Mapping[str, Work]:
        return {"traceflows": self._assign}

    async def _assign(self) -> None:
        pool = tags.Tags(self.controller.settings.config.namespace_limits.traceflow_tags)
        await assignment.Assignment(self.controller.leader, self._traces, self._lookup.find_pod, pool).run()
