"""Parse request paths, and define the per-request context."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol
from urllib.parse import unquote

import msgspec
from aiohttp import web

from apiserver.auth import ANONYMOUS, Authorizer, NodeAccess, User
from apiserver.auth import RequestInfo as RequestInfo
from apiserver.resources import ResourceInfo, Subresource

JSON = "application/json"
YAML = "application/yaml"
PROTOBUF = "application/vnd.kubernetes.protobuf"

_VERBS = {"POST": "create", "PUT": "update", "PATCH": "patch", "GET": "get", "DELETE": "delete"}


def truthy(query: Mapping[str, str], key: str) -> bool:
    """Kubernetes' reading of a boolean query parameter: anything but "false" and "0" is true."""
    value = query.get(key)
    return value is not None and value not in ("false", "0")


def parse_path(method: str, raw_path: str, query: Mapping[str, str]) -> RequestInfo:
    """Parse ``/api/v1/…`` and ``/apis/GROUP/VERSION/…``; any other path is a non-resource request."""
    verb = method.lower()
    parts = [unquote(part) for part in raw_path.strip("/").split("/")]
    path = "/" + "/".join(parts)
    if parts[0] == "api" and len(parts) >= 3:
        group, version, rest = "", parts[1], parts[2:]
    elif parts[0] == "apis" and len(parts) >= 4:
        group, version, rest = parts[1], parts[2], parts[3:]
    else:
        return RequestInfo(path=path, verb=verb)

    verb = _VERBS.get(method, verb)
    if rest[0] in ("watch", "proxy") and len(rest) > 1:
        verb, rest = rest[0], rest[1:]
    namespace = ""
    if rest[0] == "namespaces":
        if len(rest) > 1:
            namespace = rest[1]
        if len(rest) > 2 and not (rest[2] in ("status", "finalize") and not group):
            rest = rest[2:]
    resource = rest[0]
    name = rest[1] if len(rest) > 1 else ""
    subresource = rest[2] if len(rest) > 2 else ""
    if not name and verb == "get":
        verb = "watch" if truthy(query, "watch") else "list"
    elif not name and verb == "delete":
        verb = "deletecollection"
    return RequestInfo(
        path, verb, True, group, version, resource, subresource, namespace, name, tuple(rest[3:]), parts[0]
    )


class Form(msgspec.Struct, frozen=True):
    """The response format. ``transform`` is empty, "Table" or "PartialObjectMetadata"."""

    media: str = JSON
    transform: str = ""
    transform_version: str = "v1"
    pretty: bool = False


class Kinds(Protocol):
    def has_kind(self, api_version: str, kind: str) -> bool:
        """Whether the server serves this kind. Selects the error for an object sent to the wrong URL."""


class Server(Protocol):
    """The parts of the server that request handlers use."""

    @property
    def registry(self) -> Kinds: ...

    @property
    def authorizer(self) -> Authorizer: ...

    @property
    def node_access(self) -> NodeAccess: ...


@dataclass(slots=True)
class Context:
    """The state of one request."""

    server: Server
    http: web.BaseRequest
    info: RequestInfo
    query: Mapping[str, str]
    user: User = ANONYMOUS
    form: Form = field(default_factory=Form)
    resource: ResourceInfo | None = None
    subresource: Subresource | None = None
    warnings: list[str] = field(default_factory=list)  # sent as Warning headers
    values: dict[str, Any] = field(default_factory=dict)  # scratch space for handlers

    @property
    def dry_run(self) -> bool:
        return self.query.get("dryRun") == "All"

    @property
    def field_manager(self) -> str:
        """The manager name for managedFields: ?fieldManager, or the name in the User-Agent."""
        manager = self.query.get("fieldManager", "")
        if manager:
            return manager
        agent = self.http.headers.get("User-Agent", "")
        return agent.split("/", 1)[0][:128].encode("ascii", "replace").decode() or "unknown"
