"""Limit the Traceflows that an agent creates to the Pods of its Node.

A ValidatingAdmissionPolicy cannot check this, because it cannot read the Pod.
"""

from __future__ import annotations

from collections.abc import Awaitable

import msgspec

from apis.antrea.traceflows import Traceflow
from apiserver.admission import AdmissionRequest, Handler, Verdict, refused
from controller.core.agents.tokens import AgentTokens, node_of_pod
from controller.core.context import Controller


class OwnPodsOnly:
    """Wraps the admission handler ``then`` with a check that an agent traces only its own Node's Pods."""

    def __init__(self, controller: Controller, then: Handler) -> None:
        self._client = controller.kube
        self._tokens = AgentTokens(controller.kube, controller.environment.namespace)
        self._then = then

    def __call__(self, request: AdmissionRequest) -> Verdict | Awaitable[Verdict]:
        verdict = self._then(request)
        return self._check(request, verdict) if request.user.name == self._tokens.account else verdict

    async def _check(self, request: AdmissionRequest, earlier: Verdict | Awaitable[Verdict]) -> Verdict:
        verdict = earlier if isinstance(earlier, Verdict) else await earlier
        if not verdict.allowed or not request.object:
            return verdict
        own = await self._tokens.node_of(request.user)
        spec = msgspec.json.decode(request.object, type=Traceflow).spec
        start = spec.source if spec.source.pod else spec.destination
        if own is None or own == await node_of_pod(self._client, start.namespace, start.pod):
            return verdict
        # Not 403: antctl would retry with a LocalTraceflow and hide this message.
        return refused(
            f"the agent of Node {own} cannot trace Pod {start.namespace}/{start.pod}, which is not on that "
            "Node: run antctl traceflow on the Pod's Node, in the controller's Pod or with your kubeconfig"
        )
