"""DeleteOptions: how and on which conditions an object is deleted."""

from __future__ import annotations

from typing import Annotated

import msgspec

from apis.envelope import unwrap
from apis.meta import v1 as meta
from apiserver import errors
from apiserver.parsing.body import Shape, check_types, media_type, parse_body
from apiserver.parsing.bodylimits import read_bytes
from apiserver.request import JSON, PROTOBUF, YAML, Context
from apiserver.resources import Object

_DELETE_TYPES: dict[str, Shape] = {
    "gracePeriodSeconds": int,
    "propagationPolicy": str,
    "orphanDependents": bool,
    "dryRun": [str],
    "preconditions": {"uid": str, "resourceVersion": str},
}
_POLICIES = ("Foreground", "Background", "Orphan")


class _Preconditions(msgspec.Struct, rename="camel"):
    uid: str | None = None
    resource_version: str | None = None


class _DeleteOptions(msgspec.Struct, rename="camel"):
    """The field types that DeleteOptions are validated against, in any encoding."""

    grace_period_seconds: Annotated[int, msgspec.Meta(ge=-(2**31), lt=2**31)] | None = None
    preconditions: _Preconditions | None = None
    orphan_dependents: bool | None = None
    propagation_policy: str | None = None
    dry_run: list[str] | None = None


async def read_delete_options(ctx: Context) -> Object:
    """Read DeleteOptions from the body, falling back to the query. Raises BadRequest or Invalid."""
    raw = await read_bytes(ctx.http)
    options: Object = {}
    if raw.strip():
        media = media_type(ctx.http)
        if media == PROTOBUF:
            try:
                options = meta.decode_kind("DeleteOptions", unwrap(raw).raw)
            except ValueError as error:
                raise errors.bad_request(f"the object provided is no DeleteOptions: {error}") from error
        elif media in (JSON, YAML):
            decoded = await parse_body(raw, media, "DeleteOptions")
            if decoded is not None and not isinstance(decoded, dict):
                raise errors.bad_request(
                    "the object provided is unrecognized (must be of type DeleteOptions)"
                )
            options = decoded or {}
        else:
            raise errors.unsupported_media_type((JSON, YAML, PROTOBUF))
    check_types(options, _DELETE_TYPES, "DeleteOptions")
    query = ctx.query
    if "gracePeriodSeconds" in query and options.get("gracePeriodSeconds") is None:
        try:
            options["gracePeriodSeconds"] = int(query["gracePeriodSeconds"])
        except ValueError:
            raise errors.bad_request(
                f'strconv.ParseInt: parsing "{query["gracePeriodSeconds"]}": invalid syntax'
            ) from None
    if query.get("propagationPolicy") and not options.get("propagationPolicy"):
        options["propagationPolicy"] = query["propagationPolicy"]
    _check_delete_options(options)
    if ctx.dry_run or "All" in (options.get("dryRun") or ()):
        options["dryRun"] = ["All"]
    return options


def _check_delete_options(options: Object) -> None:
    try:
        msgspec.convert(options, _DeleteOptions)
    except msgspec.ValidationError as error:
        raise errors.bad_request(
            f"the object provided is unrecognized (must be of type DeleteOptions): {error}"
        ) from error
    policy = options.get("propagationPolicy")
    wrong: errors.FieldError | None = None
    if policy is not None and policy not in _POLICIES:
        wrong = errors.not_supported("propagationPolicy", policy, (*_POLICIES, "nil"))
    elif policy is not None and options.get("orphanDependents") is not None:
        words = "orphanDependents and deletionPropagation cannot be both set"
        wrong = errors.invalid_value("propagationPolicy", policy, words)
    if wrong is not None:
        raise errors.invalid("DeleteOptions", "meta.k8s.io", "", [wrong])
