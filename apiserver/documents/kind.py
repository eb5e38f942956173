"""The per-kind behaviour that the registry needs. Servers subclass `Kind` for each stored kind.

Objects are dicts without kind and apiVersion. Preparation methods modify them in place; validation methods
only read. No method does I/O or reads other objects: such rules belong in the registry's admission.
"""

from __future__ import annotations

import datetime
from collections.abc import Sequence
from typing import Any, NamedTuple

from apis.validation import formats
from apis.validation.fielderrors import FieldErrors
from apiserver.documents.schema import decode
from apiserver.documents.shape import MergedShape, SchemaShape, Shape
from apiserver.resources import WRITE_VERBS, Object


class Heading(NamedTuple):
    """A `kubectl get` column. `Kind.cells` supplies the values."""

    name: str
    type: str = "string"
    priority: int = 0  # 1 and above: only with -o wide
    format: str = ""


def clone(value: Any) -> Any:
    """A deep copy of JSON data, several times faster than copy.deepcopy."""
    if isinstance(value, dict):
        return {key: clone(item) for key, item in value.items()}
    if isinstance(value, list):
        return [clone(item) for item in value]
    return value


class Kind:
    """The names and behaviour of one resource version. Subclasses override the defaults."""

    group: str
    version: str
    kind: str
    plural: str
    singular: str
    namespaced: bool
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    list_kind: str = ""  # default: the kind and "List"
    verbs: tuple[str, ...] = WRITE_VERBS
    schema: Object | None = None  # OpenAPI v3, for custom resources
    custom: bool = False  # a custom resource: no strategic merge patch, items of lists carry their kind
    has_status: bool = False  # writes to the object keep its status, writes to /status keep all else
    status_has_metadata: bool = False  # writes to /status also change labels and annotations
    tracks_generation: bool = False
    allows_unconditional_update: bool = True
    creates_on_update: bool = False  # PUT of an object that is not there creates it
    returns_deleted: bool = False  # DELETE answers with the object instead of a Status
    deprecation: str = ""  # the warning sent to clients of this version
    checks_slowly: bool = False  # validation of even a small object may take long: it is done off the loop

    @property
    def resource(self) -> str:
        """The unique name of the resource: `pods`, `networkpolicies.networking.k8s.io`."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    @property
    def api_version(self) -> str:
        return f"{self.group}/{self.version}" if self.group else self.version

    @property
    def qualified_kind(self) -> str:
        return f"{self.kind}.{self.group}" if self.group else self.kind

    def decode(self, document: Object) -> tuple[Object, list[str]]:
        """Return the decoded document and its unknown fields. Raises DecodeError for wrong types."""
        return decode(document, self.schema, self.api_version, self.kind)

    def check_name(self, name: str) -> list[str]:
        return formats.dns_subdomain(name)

    def default(self, obj: Object) -> None:
        """Set default values."""

    def prepare_create(self, obj: Object) -> None:
        """Drop the fields that a client may not set on creation."""
        if self.has_status:
            obj.pop("status", None)

    def prepare_update(self, new: Object, old: Object) -> None:
        """Copy from ``old`` the fields that an update of the main resource may not change."""
        if self.has_status:
            if "status" in old:
                new["status"] = old["status"]
            else:
                new.pop("status", None)

    def prepare_status_update(self, new: Object, old: Object) -> Object:
        """Return ``old`` with the status of ``new``."""
        result = dict(old)
        if "status" in new:
            result["status"] = new["status"]
        else:
            result.pop("status", None)
        return result

    def generation_part(self, obj: Object) -> Any:
        """Return the part whose change increments the generation: by default, the spec."""
        return obj.get("spec")

    def validate(self, obj: Object, errors: FieldErrors) -> None:
        """Validate everything except metadata."""

    def validate_update(self, new: Object, old: Object, errors: FieldErrors) -> None:
        self.validate(new, errors)

    def validate_status(self, new: Object, old: Object, errors: FieldErrors) -> None:
        """Validate an update of the status subresource."""

    def warnings(self, obj: Object) -> list[str]:
        return []

    # --- deletion ---

    def grace_seconds(self, obj: Object, requested: int | None) -> int:
        """Return the deletion grace period (for Pods, the time for the kubelet to stop them)."""
        return 0

    def may_vanish(self, obj: Object) -> bool:
        """Whether the kind allows a deleted object to be removed (Namespaces check spec.finalizers)."""
        return True

    def mark_deleted(self, obj: Object) -> None:
        """Prepares an object that is being deleted but stays for now (namespaces: status.phase)."""

    # --- selectors and tables ---

    def fields(self, obj: Object) -> dict[str, str]:
        """Return the values for field selectors, other than metadata.name and metadata.namespace."""
        return {}

    @property
    def columns(self) -> Sequence[Heading] | None:
        """The `kubectl get` columns; None means Name and Created At."""
        return None

    def cells(self, obj: Object, now: datetime.datetime) -> list[Any]:
        """Return the object's value for each column."""
        return []

    def shape(self) -> Shape:
        """Return the structure of the kind's objects, for field ownership."""
        if self.schema is not None:
            return SchemaShape(self.schema, root=True)
        return MergedShape(self.kind)
