"""Authorize requests with RBAC."""

from __future__ import annotations

from apiserver.auth import Decision, RequestInfo, User
from lab.api.access.rbac import Rbac, RequestAttributes, UserInfo


def who(user: User) -> UserInfo:
    return UserInfo(user.name, user.groups, user.uid, user.extra)


class ClusterAuthorizer:
    def __init__(self, rbac: Rbac) -> None:
        self._rbac = rbac

    async def authorize(self, user: User, info: RequestInfo) -> Decision:
        if info.is_resource:
            namespace = info.namespace
            if info.resource == "namespaces" and not info.group:
                namespace = info.name  # a Role can grant access to its own Namespace object
            ask = RequestAttributes(
                info.verb, info.group, info.resource, info.subresource, namespace, info.name
            )
        else:
            ask = RequestAttributes(info.verb, path=info.path)
        reason = self._rbac.allowed(who(user), ask)
        return Decision(True, reason) if reason is not None else Decision(False)
