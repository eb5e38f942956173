"""Convert between protobuf messages and Kubernetes JSON objects, using the message descriptors.

Kubernetes' protobuf and JSON come from the same Go types, so three questions decide each field:

- is it a pointer (or a slice)? Then it is written only when set, and a zero that is set is kept;
- otherwise protobuf always writes it, and
- JSON omits it when it is zero ("omitempty") unless the field is in ``always``.

``Rules`` answers them per ``Message.field``. Times, IntOrString, FieldsV1 and bytes have forms of their own.
"""

from __future__ import annotations

import base64
import binascii
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

import msgspec
from google.protobuf.descriptor import FieldDescriptor as _FieldDescriptor
from google.protobuf.message import DecodeError, Message

Object = dict[str, Any]

# The stubs and the compiled protobuf runtime disagree on the class of descriptors.
FieldDescriptor: Any = _FieldDescriptor


class ConvertError(ValueError):
    """An object cannot be converted between JSON and protobuf. The error message names the field."""


class _Field(msgspec.Struct, frozen=True):
    """How to convert one field, derived from its descriptor and the `Rules`."""

    name: str
    key: str  # in JSON
    message: str  # the name of its type, if that is a message
    default: Any  # of a scalar
    is_repeated: bool
    is_map: bool
    is_bytes: bool
    is_bool: bool
    is_pointer: bool
    always: bool
    inlined: bool


@dataclass(frozen=True)
class Rules:
    """Records which protobuf fields are Go pointers or lack omitempty, which descriptors do not show.

    Entries are ``Message.field``, or ``*.field`` for any message.
    """

    pointers: frozenset[str] = frozenset()  # scalars and messages that are Go pointers
    always: frozenset[str] = frozenset()  # in JSON also when empty
    names: dict[str, str] = field(default_factory=dict)  # JSON names that differ
    inlined: frozenset[str] = frozenset()  # messages whose fields stand in the parent in JSON
    _fields: dict[Any, list[_Field]] = field(default_factory=dict, init=False, repr=False, compare=False)

    def fields(self, message: Message) -> list[_Field]:
        """Return a message type's fields. They are cached, because deriving them is slow."""
        descriptor = message.DESCRIPTOR
        if descriptor not in self._fields:
            self._fields[descriptor] = [self._field(each) for each in descriptor.fields]
        return self._fields[descriptor]

    def has(self, rules: frozenset[str], descriptor: Any) -> bool:
        """Return whether a set of entries names a field."""
        return any(
            f"{message}.{descriptor.name}" in rules for message in (descriptor.containing_type.name, "*")
        )

    def _field(self, descriptor: Any) -> _Field:
        name, message = descriptor.name, descriptor.message_type
        full_name = f"{descriptor.containing_type.name}.{name}"
        return _Field(
            name=name,
            key=self.names.get(full_name, name),
            message="" if message is None else message.name,
            default=descriptor.default_value,
            is_repeated=descriptor.is_repeated,
            is_map=message is not None and message.GetOptions().map_entry,
            is_bytes=descriptor.type == FieldDescriptor.TYPE_BYTES,
            is_bool=descriptor.type == FieldDescriptor.TYPE_BOOL,
            is_pointer=self.has(self.pointers, descriptor),
            always=self.has(self.always, descriptor),
            inlined=self.has(self.inlined, descriptor),
        )


META_RULES = Rules(
    pointers=frozenset(
        {
            "ObjectMeta.deletionTimestamp",
            "ObjectMeta.deletionGracePeriodSeconds",
            "ListMeta.remainingItemCount",
            "OwnerReference.controller",
            "OwnerReference.blockOwnerDeletion",
            "ManagedFieldsEntry.time",
            "ManagedFieldsEntry.fieldsV1",
            "Status.details",
            "Preconditions.uid",
            "Preconditions.resourceVersion",
            "DeleteOptions.gracePeriodSeconds",
            "DeleteOptions.preconditions",
            "DeleteOptions.orphanDependents",
            "DeleteOptions.propagationPolicy",
            "DeleteOptions.ignoreStoreReadErrorWithClusterBreakingPotential",
            "FieldsV1.Raw",
        }
    ),
    always=frozenset(
        {"OwnerReference.kind", "OwnerReference.name", "OwnerReference.uid", "OwnerReference.apiVersion"}
    ),
)


def merged(first: Rules, second: Rules) -> Rules:
    return Rules(
        first.pointers | second.pointers,
        first.always | second.always,
        {**first.names, **second.names},
        first.inlined | second.inlined,
    )


def time_text(seconds: int, nanos: int = 0) -> str:
    """Format a Unix time as RFC 3339 in UTC, in whole seconds like Kubernetes' Time."""
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _time_to_json(message: Any) -> str | None:
    if not message.seconds and not message.nanos:
        return None
    try:
        return time_text(message.seconds)
    except (ValueError, OverflowError, OSError):
        return None


def _int_or_string_to_json(message: Any) -> int | str:
    return str(message.strVal) if message.type == 1 else int(message.intVal)


def _fields_to_json(message: Any) -> Any:
    return json.loads(message.Raw or b"{}")


_TO_JSON: dict[str, Callable[[Any], Any]] = {
    "Time": _time_to_json,
    "IntOrString": _int_or_string_to_json,
    "FieldsV1": _fields_to_json,
}


def to_json(message: Message, rules: Rules = META_RULES) -> Object:
    """Convert a protobuf message to JSON data in field order, without kind and apiVersion."""
    out: Object = {}
    for each in rules.fields(message):
        value = getattr(message, each.name)
        if each.is_map:
            if value:
                out[each.key] = dict(value)
        elif each.is_repeated:
            if value or each.always:
                out[each.key] = [_value_to_json(each, item, rules) for item in value]
        elif each.is_pointer:
            if message.HasField(each.name):
                out[each.key] = _value_to_json(each, value, rules)
        elif each.message:
            inner = _value_to_json(each, value, rules)
            if each.inlined:
                out.update(inner)
            elif inner is not None or each.always:
                out[each.key] = inner
        elif value or each.always or (each.is_bytes and message.HasField(each.name)):
            out[each.key] = _value_to_json(each, value, rules)
    return out


def _value_to_json(of: _Field, value: Any, rules: Rules) -> Any:
    if of.message:
        special = _TO_JSON.get(of.message)
        return special(value) if special else to_json(value, rules)
    return base64.b64encode(value).decode() if of.is_bytes else value


def parse_time(text: str) -> int:
    """Parse an RFC 3339 time into Unix seconds."""
    try:
        return int(datetime.fromisoformat(text).timestamp())
    except (ValueError, OverflowError) as error:
        raise ConvertError(f"{text!r} is not an RFC 3339 time") from error


def _time_from_json(message: Any, value: Any) -> None:
    if value:
        message.seconds = parse_time(str(value))
        message.nanos = 0


def _int_or_string_from_json(message: Any, value: Any) -> None:
    text = isinstance(value, str)
    message.type = 1 if text else 0
    message.intVal = 0 if text else int(value)
    message.strVal = value if text else ""


def _fields_from_json(message: Any, value: Any) -> None:
    message.Raw = json.dumps(value, separators=(",", ":")).encode()


_FROM_JSON: dict[str, Callable[[Any, Any], None]] = {
    "Time": _time_from_json,
    "IntOrString": _int_or_string_from_json,
    "FieldsV1": _fields_from_json,
}


def from_json(message: Message, document: Object, rules: Rules = META_RULES, path: str = "") -> Message:
    """Fills an empty message from the JSON form; unknown keys are ignored. Raises ConvertError."""
    if not isinstance(document, dict):
        raise ConvertError(f"{path or message.DESCRIPTOR.name} must be an object")
    prefix = f"{path}." if path else ""
    for each in rules.fields(message):
        value = document if each.inlined else document.get(each.key)
        if value is None and (each.is_repeated or each.is_pointer or each.is_bytes):
            continue
        try:
            if each.is_repeated or each.message:
                _set_field(getattr(message, each.name), each, value, rules, prefix + each.key)
            else:
                setattr(message, each.name, each.default if value is None else _scalar(each, value))
        except ConvertError:
            raise
        except (
            TypeError,
            ValueError,
            OverflowError,
            AttributeError,
            RecursionError,
            binascii.Error,
        ) as error:
            raise ConvertError(f"{prefix}{each.key}: {error}") from error
    return message


def _set_field(target: Any, of: _Field, value: Any, rules: Rules, where: str) -> None:
    """Set a map, list or message field from its JSON value."""
    if of.is_map:
        for key, item in sorted((value or {}).items()):
            target[key] = item
    elif not of.is_repeated:
        target.SetInParent()
        if value is not None or of.message not in _FROM_JSON:
            _fill(target, value if value is not None else {}, rules, where)
    elif of.message:
        for index, item in enumerate(value or ()):
            _fill(target.add(), item, rules, f"{where}[{index}]")
    else:
        target.extend(_scalar(of, item) for item in value or ())


def _fill(message: Message, value: Any, rules: Rules, where: str) -> None:
    special = _FROM_JSON.get(message.DESCRIPTOR.name)
    if special:
        special(message, value)
    else:
        from_json(message, value, rules, where)


def _scalar(of: _Field, value: Any) -> Any:
    if of.is_bytes:
        return base64.b64decode(value, validate=True)
    if isinstance(value, bool) and not of.is_bool:
        raise ConvertError(f"{of.name}: {value!r} is not a {of.name}")
    return value


def decode(message: Message, data: bytes) -> Message:
    """Parses bytes into the message; raises ConvertError on anything that is no such message."""
    try:
        message.ParseFromString(data)
    except DecodeError as error:
        raise ConvertError(f"not a {message.DESCRIPTOR.name} message: {error}") from error
    return message
