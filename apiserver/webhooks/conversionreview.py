"""Process a ConversionReview as a pure function of bytes, so that it can run in a subprocess.

Objects are decoded one at a time, each within kube-apiserver's size limit, to bound memory use.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, Final

import msgspec

from apis.gojson import syntax
from apiserver.resources import Object
from runtime import yamltext

_log = logging.getLogger(__name__)

MAX_OBJECT: Final = 3 * 1024 * 1024  # bytes; kube-apiserver's limit for one object
VERSIONS: Final = ("apiextensions.k8s.io/v1", "apiextensions.k8s.io/v1beta1")

Converter = Callable[[Object, str], Object]
"""(object, desired apiVersion) -> converted object. It may modify its argument, and must be picklable."""


class ConversionError(Exception):
    """An object cannot be converted; the text is for the user."""


class Unreadable(ValueError):
    """The body is not a valid ConversionReview."""


def unexpected_versions(source: str, target: str) -> ConversionError:
    """Return the error for an unsupported pair of versions."""
    return ConversionError(f'unexpected conversion fromVersion "{source}" to toVersion "{target}"')


def convert_review(body: bytes, converter: Converter, *, is_yaml: bool = False) -> bytes:
    """Convert a review's objects and return the JSON response. Raises Unreadable."""
    review = _decode(body, is_yaml)
    request = _members(review.get("request", _NULL))
    if request is None:
        raise Unreadable("the review has no request")
    uid = request.get("uid", _NULL)
    response: Object = {"uid": "" if _is_null(uid) else uid, "convertedObjects": None}
    try:
        converted = _objects(request, converter)
        response["convertedObjects"] = converted or None
        response["result"] = {"metadata": {}, "status": "Success"}
    except ConversionError as error:
        response["result"] = {"metadata": {}, "status": "Failure", "message": str(error)}
    except msgspec.MsgspecError as error:
        # A part that was skipped earlier is invalid JSON.
        raise Unreadable(f"couldn't get version/kind; json parse error: {error}") from None
    except MemoryError:
        raise
    except Exception as error:
        _log.exception("Objects could not be converted")
        message = f"the objects could not be converted because of an internal error: {error!r}"
        response["result"] = {"metadata": {}, "status": "Failure", "message": message}
    return msgspec.json.encode(
        {
            "kind": "ConversionReview",
            "apiVersion": review["apiVersion"],
            "request": {"uid": "", "desiredAPIVersion": "", "objects": None},
            "response": response,
        }
    )


def _objects(request: Members, converter: Converter) -> list[msgspec.Raw]:
    desired = _value(request.get("desiredAPIVersion", _NULL)) or ""
    try:
        found = _LIST.decode(request.get("objects", _NULL)) or []
    except msgspec.ValidationError:
        raise ConversionError(_NO_LIST) from None
    return [_object(item, desired, converter) for item in found]


def _object(raw: msgspec.Raw, desired: Any, converter: Converter) -> msgspec.Raw:
    if len(memoryview(raw)) > MAX_OBJECT:
        raise ConversionError(f"an object of the review is longer than {MAX_OBJECT} bytes")
    item = msgspec.json.decode(raw)
    if not isinstance(item, dict):
        raise ConversionError(_NO_LIST)
    if item.get("apiVersion") == desired:
        raise ConversionError(f"conversion from a version to itself should not call the webhook: {desired}")
    result = converter(item, desired)
    result["apiVersion"] = desired
    return msgspec.Raw(msgspec.json.encode(result))


_NULL: Final = msgspec.Raw(b"null")
_NO_LIST: Final = "the objects of the review are not a list of objects"
Members = dict[str, msgspec.Raw]
_MEMBERS: Final = msgspec.json.Decoder(Members)
_LIST: Final = msgspec.json.Decoder(list[msgspec.Raw] | None)


def _is_null(raw: msgspec.Raw) -> bool:
    return len(memoryview(raw)) <= len("null") and bytes(raw) in (b"", b"null")


def _members(raw: bytes | msgspec.Raw) -> Members | None:
    """Split a JSON object into its undecoded fields. Return None if the value is not an object."""
    try:
        return _MEMBERS.decode(raw)
    except msgspec.ValidationError:
        return None


def _value(raw: msgspec.Raw) -> Any:
    """Decode a short value; return None for a long one."""
    return msgspec.json.decode(raw) if len(memoryview(raw)) <= _LONGEST else None


_LONGEST: Final = 4096


def _decode(body: bytes, is_yaml: bool) -> dict[str, Any]:
    """Check the review's kind and return its top-level fields, with only apiVersion decoded."""
    try:
        text = msgspec.json.encode(yamltext.load(body)) if is_yaml else body
        review = _members(text)
        version = kind = None
        if review is not None:
            version, kind = (_value(review.get(key, _NULL)) for key in ("apiVersion", "kind"))
    except (msgspec.MsgspecError, ValueError, TypeError, RecursionError) as error:
        problem = None if is_yaml else syntax.problem(body)
        raise Unreadable(f"couldn't get version/kind; json parse error: {problem or error}") from None
    if review is None:
        raise Unreadable("couldn't get version/kind; json parse error: the review is no object")
    if kind != "ConversionReview" or version not in VERSIONS:
        # The end is how Kubernetes' library names the scheme.
        raise Unreadable(
            f'no kind "{kind}" is registered for version "{version}" in scheme "pkg/runtime/scheme.go:111"'
        )
    return {**review, "apiVersion": version}
