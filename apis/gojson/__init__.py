"""Reproduce Go's encoding/json where users of Antrea can see the difference.

Webhooks quote Go's error message when an object does not decode, and generated rule names are hashes of Go's
encoding. The parts are ``unmarshal`` (typed decoding), ``syntax`` (syntax error messages), ``marshal``
(encoding, with omitempty) and ``quote`` (%q).

The types are msgspec structs with fields in Go's order, None for absent values, and annotations for
Go-specific details::

    class PacketSpec(GoStruct):
        package: ClassVar[str] = "v1beta1"
        action: Annotated[str | None, Named("v1beta1.RuleAction"), ALWAYS] = None
"""

from apis.gojson.encoding import marshal
from apis.gojson.errors import GoJSONError
from apis.gojson.quoting import quote
from apis.gojson.types import ALWAYS, POINTER, GoStruct, Int32, Int64, IntOrString, Named
from apis.gojson.unmarshal import unmarshal

__all__ = [
    "ALWAYS",
    "POINTER",
    "GoJSONError",
    "GoStruct",
    "Int32",
    "Int64",
    "IntOrString",
    "Named",
    "marshal",
    "quote",
    "unmarshal",
]
