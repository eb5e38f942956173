"""Let an agent claim a PacketCapture only if the captured Pod is on its Node.

A ValidatingAdmissionPolicy cannot check this, because it cannot read the Pod.
"""

from __future__ import annotations

from collections.abc import Awaitable

import msgspec

from apis.antrea.packetcaptures import PacketCapture
from apiserver.admission import ALLOWED, AdmissionRequest, Handler, Verdict, refused
from controller.core.agents.tokens import AgentTokens, node_of_pod
from controller.core.context import Controller


class OwnCapturesOnly:
    """Checks the status updates of agents, and passes all other requests to the handler ``then``."""

    def __init__(self, controller: Controller, then: Handler) -> None:
        self._client = controller.kube
        self._tokens = AgentTokens(controller.kube, controller.environment.namespace)
        self._then = then

    def __call__(self, request: AdmissionRequest) -> Verdict | Awaitable[Verdict]:
        if request.user.name == self._tokens.account and request.object and request.old:
            old, new = (msgspec.json.decode(raw, type=PacketCapture) for raw in (request.old, request.object))
            if old.spec == new.spec:
                return self._check(request, old)
        return self._then(request)

    async def _check(self, request: AdmissionRequest, capture: PacketCapture) -> Verdict:
        own, pod, node = await self._tokens.node_of(request.user), capture.spec.pod, capture.status.node_name
        if not node and pod is not None:
            node = await node_of_pod(self._client, pod.namespace, pod.name)
        if own in (None, node):
            return ALLOWED
        return refused(f"the agent of Node {own} cannot capture at Pod {pod}, which is not on that Node")
