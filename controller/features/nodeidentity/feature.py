"""Restrict agents to their own node in the controller's API, and report whether the Kubernetes API
does too.
"""

from __future__ import annotations

from typing import Final

from apiserver.server import ApiServer
from client.errors import ApiError, ConnectionFailed
from client.resources import Resource
from controller.core.agents.tokens import AgentTokens
from controller.core.feature import Feature
from controller.features.nodeidentity.access import OwnNodeOnly
from runtime import log
from runtime.backoff import Backoff
from runtime.tasks import Supervisor

logger = log.get("controller.nodeidentity")

BINDINGS: Final = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicybindings")
POLICY: Final = "antrea-agent-own-node"  # in deploy/base/agent-own-node.yaml


class NodeIdentity(Feature):
    def serve(self, server: ApiServer) -> None:
        tokens = AgentTokens(self.controller.kube, self.controller.environment.namespace)
        server.node_access = OwnNodeOnly(tokens, server)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("node-identity", self._report_admission_policy)

    async def _report_admission_policy(self) -> None:
        backoff = Backoff()
        while True:
            try:
                await self.controller.kube.get(BINDINGS.path(POLICY))
            except (ApiError, ConnectionFailed) as error:
                if not isinstance(error, ApiError) or error.status not in (403, 404):
                    await backoff.wait()
                    continue
                logger.warning(
                    "Agents can write other nodes' objects in the Kubernetes API: the "
                    "ValidatingAdmissionPolicyBinding %s is missing or unreadable. Apply this version's "
                    "manifests on Kubernetes 1.30 or later.",
                    POLICY,
                )
            else:
                logger.info("The ValidatingAdmissionPolicy %s limits each agent to its own node", POLICY)
            return
