"""What all admission rules share: decoding, denials, and the caller's identity."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import msgspec

from apis.multicluster import names
from apiserver.admission import AdmissionRequest
from client.errors import ApiError
from client.resources import SERVICE_ACCOUNTS, Resource
from client.rest import RestClient

Object = dict[str, Any]
PRECONDITION_FAILED = 412


class Denied(Exception):
    """Rejects the request. Where upstream Antrea has the same rule, the message and code are the same."""

    def __init__(self, message: str, code: int = 403) -> None:
        super().__init__(message)
        self.code = code


def require(condition: object, message: str, code: int = 403) -> None:
    if not condition:
        raise Denied(message, code)


@dataclass(frozen=True, slots=True)
class Review:
    """A decoded request. ``new`` is empty for a deletion, and ``old`` for a creation."""

    request: AdmissionRequest
    new: Object
    old: Object

    @property
    def account(self) -> tuple[str, str]:
        """The Namespace and name of the calling ServiceAccount. Both are empty for other users."""
        match self.request.user.name.split(":"):
            case ["system", "serviceaccount", namespace, name]:
                return namespace, name
        return "", ""


def metadata(obj: Object, key: str) -> Any:
    """Return an object's labels, annotations or finalizers, or an empty collection."""
    return obj.get("metadata", {}).get(key) or {}


@dataclass(frozen=True, slots=True)
class Namespace:
    """Reads a ClusterSet's Namespace. There is no cache, so a new or revoked token takes effect at once."""

    kube: RestClient
    name: str

    async def items(self, resource: Resource) -> list[Object]:
        return msgspec.json.decode(await self.kube.get(resource.path(namespace=self.name)))["items"] or []

    async def member_id(self, review: Review) -> str:
        """Return the cluster ID that the caller is bound to, or "" if it is not a member. Raises Denied."""
        namespace, name = review.account
        if namespace != self.name or name == names.CONTROLLER:
            return ""
        try:
            account = msgspec.json.decode(await self.kube.get(SERVICE_ACCOUNTS.path(name, namespace)))
        except ApiError as error:
            require(error.status != 404, "ServiceAccount not found", PRECONDITION_FAILED)
            raise
        cluster_id = metadata(account, "annotations").get(names.CLUSTER_ID)
        require(cluster_id != "", "ClusterID annotation on ServiceAccount is empty")
        return cluster_id or ""
