"""Errors for rejected writes."""

from __future__ import annotations

from apis.validation.fielderrors import FieldErrors
from apiserver import errors
from apiserver.documents.kind import Kind
from apiserver.errors import StatusError
from apiserver.resources import Object, ResourceInfo


def info_for(kind: Kind) -> ResourceInfo:
    """Return a minimal ResourceInfo for error messages."""
    return ResourceInfo(kind.group, kind.version, kind.plural, kind.kind, namespaced=kind.namespaced)


def refuse(kind: Kind, name: str, problems: FieldErrors) -> StatusError:
    """Return a 422 error with one cause per field error."""
    return errors.invalid(kind.kind, kind.group, name, problems)


def check_uid(kind: Kind, name: str, given: str | None, old: Object) -> None:
    """Raise Conflict if the UID precondition fails."""
    present = old["metadata"].get("uid", "")
    if given is not None and given != present:
        words = f"Precondition failed: UID in precondition: {given}, UID in object meta: {present}"
        raise errors.conflict(info_for(kind), name, words)


def check_version(kind: Kind, name: str, given: str | None, version: int) -> None:
    """Raise Conflict if the resourceVersion precondition fails."""
    if given is not None and given != str(version):
        words = (
            f"Precondition failed: ResourceVersion in precondition: {given}, "
            f"ResourceVersion in object meta: {version}"
        )
        raise errors.conflict(info_for(kind), name, words)
