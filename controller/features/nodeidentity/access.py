"""Decide for which node a client of the controller's API may read and report."""

from __future__ import annotations

from dataclasses import replace

from apiserver.auth import Decision, RequestInfo, User
from apiserver.errors import StatusError
from apiserver.server import ApiServer
from client.resources import EXTERNAL_NODES, NODES
from controller.core.agents.tokens import AgentTokens
from controller.core.api.resources import SUPPORT_BUNDLE_COLLECTIONS
from runtime import log

logger = log.get("controller.nodeidentity")


class OwnNodeOnly:
    """Authorizes each agent to read and report only for its own node.

    The agents' shared account acts for the Node in its token. Any other account acts for the Nodes and
    ExternalNodes whose status RBAC lets it patch. That does not depend on the ExternalNode's existence, so
    deleting one never widens its account's access.
    """

    def __init__(self, tokens: AgentTokens, server: ApiServer) -> None:
        self._tokens = tokens
        self._server = server
        self._warned = False

    async def check_read(self, user: User, info: RequestInfo, node: str) -> None:
        if user.name == self._tokens.account:
            await self._check_agent(user, node)
        elif info.verb == "watch" and info.resource == SUPPORT_BUNDLE_COLLECTIONS.plural:
            # External nodes may watch these, and they contain passwords.
            may_read_all = await self._authorize(user, replace(info, verb="list"))
            if not may_read_all.allowed:
                await self.check_acts_for(user, node)

    async def check_acts_for(self, user: User, node: str) -> None:
        if user.name == self._tokens.account:
            await self._check_agent(user, node)
            return
        namespace, separator, name = node.rpartition("/")
        kind = EXTERNAL_NODES if separator else NODES
        needed = RequestInfo(
            "", "patch", True, kind.group, kind.version, kind.plural, "status", namespace, name
        )
        if not (await self._authorize(user, needed)).allowed:
            raise _forbidden(
                user, node, f"use that node's own account, or one that may patch its {kind.plural}/status"
            )

    async def _authorize(self, user: User, info: RequestInfo) -> Decision:
        return await self._server.authorizer.authorize(user, info)

    async def _check_agent(self, user: User, node: str) -> None:
        own = await self._tokens.node_of(user)
        if own is None:
            # A kubelet cannot obtain such a token: an administrator has issued it.
            if not self._warned:
                self._warned = True
                logger.warning(
                    "A token of %s that is bound to no Pod or Node can act for every node (first used for "
                    "%.300r). Use the token that kubelet mounts, and revoke this one.",
                    user.name,
                    node,
                )
        elif own != node:
            raise _forbidden(user, node, f'its token is bound to Node "{own}"; name only that Node')


def _forbidden(user: User, node: str, reason: str) -> StatusError:
    target = f'node "{node[:320]}"' if node else "all nodes"
    return StatusError(403, "Forbidden", f'User "{user.name}" cannot act for {target}: {reason}', {})
