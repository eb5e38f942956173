"""OpenAPI schemas that several CRDs share."""

from __future__ import annotations

from typing import Any

from openapi.definitions.schema import (
    Schema,
    choice,
    int32,
    integer,
    items,
    mapping,
    one_of,
    record,
    required,
    string,
    strings,
)

LABEL_VALUE = "^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$"


def selector(description: str, *, typed: bool = True, checked_values: bool = True) -> Schema:
    """Build a LabelSelector (meta/v1) schema.

    Without ``typed``, matchLabels accepts values of any type. Without ``checked_values``, matchExpressions
    accepts any strings.
    """
    pattern = {"pattern": LABEL_VALUE} if checked_values else {}
    labels = mapping(
        "Labels that an object must have, with these values.", {"type": "string", "pattern": LABEL_VALUE}
    )
    if not typed:
        labels = {
            "description": labels["description"],
            "type": "object",
            "x-kubernetes-preserve-unknown-fields": True,
        }
    expression = record(
        "A requirement for one label.",
        {
            "key": string("Key of the label."),
            "operator": choice("How the label is compared.", "In", "NotIn", "Exists", "DoesNotExist"),
            "values": strings(
                "Label values. `In` and `NotIn` need at least one; the other operators take none.", **pattern
            ),
        },
    )
    return record(
        description,
        {
            "matchExpressions": items(
                "Requirements that an object must all meet, in addition to `matchLabels`.", expression
            ),
            "matchLabels": labels,
        },
    )


def ip(description: str) -> Schema:
    """Build the schema of an IPv4 or IPv6 address. The empty string is invalid."""
    return string(description, oneOf=[{"format": "ipv4"}, {"format": "ipv6"}])


def cidr(description: str) -> Schema:
    return string(description, format="cidr")


def ip_block(description: str) -> Schema:
    return record(
        description,
        {
            "cidr": cidr("IPv4 or IPv6 range, such as `192.0.2.0/24`. Must be set."),
            "except": items("Smaller ranges inside `cidr` to exclude.", {"type": "string", "format": "cidr"}),
        },
    )


def port_number(description: str, **rules: Any) -> Schema:
    return integer(description, 1, 65535, **rules)


def namespaced_name(description: str, what: str, *, needed: bool = True, **rules: Any) -> Schema:
    """Build the schema of a reference to an object by Namespace and name."""
    name, namespace = string(f"Name of the {what}.", **rules), string(f"Namespace of the {what}.", **rules)
    if needed:
        name, namespace = required(name), required(namespace)
    return record(description, {"name": name, "namespace": namespace})


def object_reference(description: str) -> Schema:
    """Build the schema of an ObjectReference (core/v1)."""
    texts = {
        "apiVersion": "API version of the object.",
        "kind": "Kind of the object.",
        "namespace": "Namespace of the object.",
        "name": "Name of the object.",
        "uid": "UID of the object.",
        "resourceVersion": "Version of the referenced object.",
        "fieldPath": "Part of the referenced object.",
    }
    return record(description, {name: string(text) for name, text in texts.items()})


def conditions(*types: str) -> Schema:
    each = record(
        "A condition.",
        {
            "type": string(f"Type of the condition: {', '.join(types)}."),
            "status": string("True, False or Unknown."),
            "reason": string("Machine-readable reason for the status."),
            "message": string("Human-readable explanation of the status."),
            "lastTransitionTime": string("When the status last changed."),
        },
    )
    return items("Latest observations of the state.", each)


def heartbeats(what: str, *types: str) -> Schema:
    """Build the schema of health conditions that carry a lastHeartbeatTime."""
    each = record(
        "A condition.",
        {
            "type": required(choice("Type of the condition.", *types)),
            "status": required(choice("Status of the condition.", "True", "False", "Unknown")),
            "lastHeartbeatTime": required(
                string("When the condition was last reported.", format="date-time")
            ),
            "reason": string("Machine-readable reason for the status."),
            "message": string("Human-readable explanation of the status."),
        },
    )
    return items(f"Health of the {what}.", each)


def usage() -> Schema:
    """Build the schema of a pool's total and used address counts."""
    return record(
        "Usage of the pool.",
        {
            "total": integer("Number of allocatable addresses."),
            "used": integer("Number of allocated addresses."),
        },
    )


def ip_range(**more: Schema) -> Schema:
    """Build the schema of a pool's IP range: either a CIDR, or a first and a last address."""
    return record(
        "A range of addresses.",
        {
            "cidr": cidr("The range as a CIDR, such as `192.0.2.0/24`."),
            "start": ip("First address of the range."),
            "end": ip("Last address of the range, inclusive."),
            **more,
        },
        **one_of(["cidr", *more], ["start", "end", *more]),
    )


def policy_counts() -> Schema:
    """Build the schema of a component's policy and group counts."""
    return record(
        "How many policies and groups the process holds.",
        {
            "networkPolicyNum": int32("Number of computed policies of all kinds."),
            "addressGroupNum": int32("Number of AddressGroups."),
            "appliedToGroupNum": int32("Number of AppliedToGroups."),
        },
    )


def transport_ports(protocol: str) -> dict[str, Schema]:
    return {
        "srcPort": port_number(f"{protocol} source port."),
        "dstPort": port_number(f"{protocol} destination port."),
    }
