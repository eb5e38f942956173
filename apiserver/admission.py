"""Serve admission webhooks (admission.k8s.io) for any kind, with the same responses as Antrea v2.7::

    admission = Admission(server)
    admission.path("/validate/egress", check_egress)
    by_kind = ByKind()
    by_kind.add(GroupVersionKind("crd.antrea.io", "v1beta1", "Tier"), check_tier)
    admission.path("/validate/tier", by_kind)

A handler takes an AdmissionRequest and returns a Verdict, or an awaitable of one. A GoJSONError (an
undecodable object) becomes a denial with the error's text. Reviews with many bytes or values run in a thread
to avoid blocking the event loop, so handlers must be thread-safe.
"""

from __future__ import annotations

import base64
import inspect
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Any, ClassVar, Final

import msgspec
from aiohttp import web

from apis.gojson import GoJSONError, GoStruct, Named, unmarshal
from apiserver.auth import User
from apiserver.errors import StatusError, unavailable
from apiserver.parsing.bodylimits import read_bytes
from apiserver.request import Context
from apiserver.server import ApiServer
from apiserver.webhooks.limits import ARRIVAL, Reservation
from apiserver.webhooks.valuecount import dense

_log = logging.getLogger(__name__)

# A review carries the new and the old object, each up to the 3 MiB that kube-apiserver takes.
MAX_REVIEW: Final = 8 * 1024 * 1024
LARGE: Final = 64 * 1024  # bytes; a larger review is handled in a thread
MANY: Final = 1_000  # JSON values; a review with more also runs in a thread (microseconds per value)
# JSON objects in a large review: three times as many as Kubernetes can store. Each costs the rules time.
MAX_OBJECTS: Final = 200_000
# Most JSON values in a review from an unknown address (apiserver.webhooks.limits): 10 ms of decoding.
MAX_OF_STRANGERS: Final = 10_000
NO_REQUEST: Final = "invalid AdmissionReview: nil request"


class GroupVersionKind(msgspec.Struct, frozen=True):
    group: str
    version: str
    kind: str


class GroupVersionResource(msgspec.Struct, frozen=True):
    group: str
    version: str
    resource: str


class AdmissionRequest(msgspec.Struct, frozen=True):
    """A write to review. ``object`` and ``old`` are JSON text, or None on delete and create respectively."""

    uid: str
    kind: GroupVersionKind
    resource: GroupVersionResource
    operation: str  # CREATE, UPDATE, DELETE, CONNECT
    namespace: str
    name: str
    user: User
    object: msgspec.Raw | None
    old: msgspec.Raw | None
    dry_run: bool = False


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of a review. ``patch`` is a list of JSON Patch operations, or None.

    A denial without a code is a user error (kube-apiserver returns 400); 503 means a temporary failure.
    """

    allowed: bool
    message: str = ""
    code: int = 0
    warnings: Sequence[str] = ()
    patch: Sequence[Mapping[str, Any]] | None = None


ALLOWED: Final = Verdict(True)
NOT_MINE: Final = Verdict(False)  # for unknown kinds; kube-apiserver supplies the message

Handler = Callable[[AdmissionRequest], Verdict | Awaitable[Verdict]]


def refused(message: str, code: int = 0) -> Verdict:
    return Verdict(False, message, code)


class ByKind:
    """A handler that dispatches on the request's kind, regardless of the path."""

    def __init__(self) -> None:
        self._handlers: dict[GroupVersionKind, Handler] = {}

    def add(self, kind: GroupVersionKind, handler: Handler) -> None:
        self._handlers[kind] = handler

    def __call__(self, request: AdmissionRequest) -> Verdict | Awaitable[Verdict]:
        handler = self._handlers.get(request.kind)
        return NOT_MINE if handler is None else handler(request)


class Admission:
    """Registers admission handlers on a server. ``max_values`` limits reviews from unknown addresses."""

    def __init__(self, server: ApiServer, max_values: int = MAX_OF_STRANGERS) -> None:
        self._max_values = max_values
        self._server = server

    def path(self, path: str, handler: Handler) -> None:
        async def serve(ctx: Context) -> web.StreamResponse:
            async with self._server.holding.room(ctx.http, MAX_REVIEW) as stay:
                return await _answer(ctx, stay, handler, self._max_values)

        # This path is unauthenticated, so it has its own limits and does not count as a request in flight.
        self._server.path(path, serve, long_running=True)


async def _answer(ctx: Context, stay: Reservation, handler: Handler, max_values: int) -> web.Response:
    body = await read_bytes(ctx.http, MAX_REVIEW, ARRIVAL)
    if not body:
        return _text(400, "empty request body")
    if ctx.http.headers.get("Content-Type", "") != "application/json":
        return _text(415, "invalid Content-Type, expected `application/json`")
    verdict: Verdict | Awaitable[Verdict] | bytes
    if len(body) <= LARGE and not dense(body, MANY):
        uid, verdict = _review(body, handler)
    else:
        uid, verdict = await stay.in_thread(_review_large, body, handler, stay.known, max_values)
    if inspect.isawaitable(verdict):
        verdict = await _settle(verdict)
    answer = verdict if isinstance(verdict, bytes) else _encode(uid, verdict)
    return web.Response(body=answer, content_type="application/json")


def _review(body: bytes, handler: Handler) -> tuple[str, Verdict | Awaitable[Verdict]]:
    """Decode the review, and return its UID and the handler's verdict. Never raises."""
    uid = ""
    try:
        review = unmarshal(body, AdmissionReview)
        if review.request is None:
            return uid, refused(NO_REQUEST)
        uid = review.request.uid or ""
        return uid, handler(_request(review.request))
    except Exception as error:
        return uid, _failed(error)


def _review_large(
    body: bytes, handler: Handler, known: bool, max_values: int
) -> tuple[str, bytes | Awaitable[Verdict]]:
    """Handle a large AdmissionReview and, if its verdict is ready, also encode the possibly long response.

    Raises StatusError (503).
    """
    if not known and dense(body, max_values):
        raise unavailable(
            f"the review has more than {max_values} JSON values, and its address is not known as "
            "kube-apiserver's yet; try again in a minute"
        )
    if body.count(b"{") > MAX_OBJECTS:
        handler = _too_many
    uid, verdict = _review(body, handler)
    return uid, verdict if inspect.isawaitable(verdict) else _encode(uid, verdict)


def _too_many(_request: AdmissionRequest) -> Verdict:
    return refused(f"the review has more than {MAX_OBJECTS} JSON objects; make the resource smaller", 413)


async def _settle(verdict: Awaitable[Verdict]) -> Verdict:
    try:
        return await verdict
    except Exception as error:
        return _failed(error)


def _failed(error: Exception) -> Verdict:
    if isinstance(error, GoJSONError):
        return refused(str(error))
    if isinstance(error, StatusError):
        return refused(error.message, error.code)
    _log.error("Failed to process an admission review", exc_info=error)
    return refused(f"the object could not be checked because of an internal error: {error!r}", 500)


def _text(code: int, sentence: str) -> web.Response:
    return web.Response(text=sentence + "\n", status=code)


# --- wire format ---


class _Kind(GoStruct):
    group: str | None = None
    version: str | None = None
    kind: str | None = None
    resource: str | None = None


class UserInfo(GoStruct):
    username: str | None = None
    uid: str | None = None
    groups: list[str] | None = None
    extra: dict[str, Annotated[list[str] | None, Named("v1.ExtraValue")]] | None = None


class _Request(GoStruct):
    uid: str | None = None
    kind: Annotated[_Kind | None, Named("v1.GroupVersionKind")] = None
    resource: Annotated[_Kind | None, Named("v1.GroupVersionResource")] = None
    name: str | None = None
    namespace: str | None = None
    operation: Annotated[str | None, Named("v1.Operation")] = None
    user_info: UserInfo | None = None
    object: msgspec.Raw = msgspec.Raw()
    old_object: msgspec.Raw = msgspec.Raw()
    dry_run: bool | None = None


class AdmissionReview(GoStruct):
    """An AdmissionReview of admission.k8s.io/v1 or v1beta1, whose requests have the same fields."""

    package: ClassVar[str] = "v1"
    request: Annotated[_Request | None, Named("v1.AdmissionRequest")] = None


def _request(request: _Request) -> AdmissionRequest:
    kind, resource = request.kind or _Kind(), request.resource or _Kind()
    user = request.user_info or UserInfo()
    return AdmissionRequest(
        uid=request.uid or "",
        kind=GroupVersionKind(kind.group or "", kind.version or "", kind.kind or ""),
        resource=GroupVersionResource(resource.group or "", resource.version or "", resource.resource or ""),
        operation=request.operation or "",
        namespace=request.namespace or "",
        name=request.name or "",
        user=User(
            user.username or "",
            tuple(user.groups or ()),
            user.uid or "",
            {key: values or [] for key, values in (user.extra or {}).items()},
        ),
        object=_present(request.object),
        old=_present(request.old_object),
        dry_run=bool(request.dry_run),
    )


def _present(raw: msgspec.Raw) -> msgspec.Raw | None:
    return None if len(memoryview(raw)) <= len("null") and bytes(raw) in (b"", b"null") else raw


def _encode(uid: str, verdict: Verdict) -> bytes:
    response: dict[str, Any] = {"uid": uid, "allowed": verdict.allowed}
    if verdict.message:
        response["status"] = {"metadata": {}, "message": verdict.message}
        if verdict.code:
            response["status"]["code"] = verdict.code
    if verdict.patch is not None:
        # An empty patch is encoded as ``null``, as in Antrea.
        response["patch"] = base64.b64encode(msgspec.json.encode(list(verdict.patch) or None)).decode()
        response["patchType"] = "JSONPatch"
    if verdict.warnings:
        response["warnings"] = list(verdict.warnings)
    return msgspec.json.encode(
        {"kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1", "response": response}
    )
