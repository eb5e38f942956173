"""Map the webhook paths in deploy/multicluster to admission rules."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

import msgspec

from apis.multicluster import names
from apiserver.admission import AdmissionRequest, Handler, Verdict, refused
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from multicluster.admission import exports, gateways, membership
from multicluster.admission.review import Denied, Namespace, Object, Review

Rule = Callable[[Review], Awaitable[list[Object] | None]]
"""Raises Denied, or returns an optional JSON patch."""


def handlers(kube: RestClient, leader_namespace: str, member_namespace: str) -> dict[str, Handler]:
    """Return the handlers by path. The Namespace of a role that this process does not have is empty."""
    leader = Namespace(kube, leader_namespace) if leader_namespace else None
    member = Namespace(kube, member_namespace) if member_namespace else None
    controller = (member_namespace or leader_namespace, names.CONTROLLER)
    rules: dict[str, Rule] = {
        _path("clusterset", version="v1alpha2"): partial(membership.validate_cluster_set, leader, member)
    }
    if leader:
        rules[_path("memberclusterannounce")] = partial(membership.validate_announce, leader, controller)
        rules[_path("resourceexport", action="mutate")] = exports.default_export
        rules[_path("resourceexport")] = partial(exports.validate_export, leader)
        rules[_path("resourceimport")] = partial(exports.validate_import_status, leader)
    if member:
        rules[_path("gateway")] = partial(gateways.validate_gateway, controller)
    return {path: partial(_handle, rule) for path, rule in rules.items()}


def _path(kind: str, action: str = "validate", version: str = "v1alpha1") -> str:
    return f"/{action}-multicluster-crd-antrea-io-{version}-{kind}"


def _handle(rule: Rule, request: AdmissionRequest) -> Verdict | Awaitable[Verdict]:
    """Decode before the coroutine starts, because the server calls this in a thread for a large review."""
    try:
        new, old = (msgspec.json.decode(raw or b"{}", type=Object) for raw in (request.object, request.old))
    except msgspec.DecodeError as error:
        return refused(f"the object cannot be decoded: {error}", 400)
    return _decide(rule, Review(request, new, old))


async def _decide(rule: Rule, review: Review) -> Verdict:
    try:
        return Verdict(True, patch=await rule(review) or None)
    except Denied as denial:
        return refused(str(denial), denial.code)
    except (ApiError, ConnectionFailed) as error:
        return refused(f"antrea-mc-controller cannot read the Kubernetes API; try again: {error}", 503)
