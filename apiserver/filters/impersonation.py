"""User impersonation: ``kubectl --as``, or ``as`` in a kubeconfig.

kube-apiserver handles it for proxied requests. A direct client sends the same headers, and must get only the
impersonated user's permissions.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from urllib.parse import unquote

from multidict import CIMultiDictProxy

from apiserver import errors
from apiserver.auth import ANONYMOUS, RequestInfo, User

USER, UID, GROUP, EXTRA = "Impersonate-User", "Impersonate-Uid", "Impersonate-Group", "Impersonate-Extra-"
_ACCOUNT = re.compile(
    r"system:serviceaccount:([a-z0-9](?:[a-z0-9-]*[a-z0-9])?):([a-z0-9](?:[a-z0-9.-]*[a-z0-9])?)"
)  # other names with this prefix are ordinary users
_AUTHENTICATION = "authentication.k8s.io"


def wanted(headers: CIMultiDictProxy[str]) -> User | None:
    """Return the user named in the impersonation headers, or None. Raises StatusError."""
    name = headers.get(USER, "")
    extra: dict[str, list[str]] = {}
    for key, value in headers.items():
        if key.lower().startswith(EXTRA.lower()):
            extra.setdefault(unquote(key[len(EXTRA) :].lower()), []).append(value)
    if not name:
        if UID in headers or GROUP in headers or extra:
            raise errors.bad_request(f"{UID}, {GROUP} and {EXTRA}* need {USER}: set that header too")
        return None
    groups = tuple(headers.getall(GROUP, ()))
    if name == ANONYMOUS.name:
        groups = tuple(dict.fromkeys((*groups, *ANONYMOUS.groups)))
    elif not groups and (account := _ACCOUNT.fullmatch(name)):
        groups = ("system:serviceaccounts", f"system:serviceaccounts:{account[1]}")
    return User(name, groups, headers.get(UID, ""), extra)


def permissions(headers: CIMultiDictProxy[str], user: User) -> Iterator[RequestInfo]:
    """Yield each permission that the caller needs to impersonate ``user``."""
    if account := _ACCOUNT.fullmatch(user.name):
        yield _permission("serviceaccounts", account[2], namespace=account[1])
    else:
        yield _permission("users", user.name)
    for group in headers.getall(GROUP, ()):
        yield _permission("groups", group)
    if user.uid:
        yield _permission("uids", user.uid, _AUTHENTICATION)
    for key, values in user.extra.items():
        for value in values:
            yield _permission("userextras", value, _AUTHENTICATION, key)


def _permission(
    resource: str, name: str, group: str = "", subresource: str = "", namespace: str = ""
) -> RequestInfo:
    version = "v1"
    return RequestInfo("", "impersonate", True, group, version, resource, subresource, namespace, name)
