"""IPPool: addresses for Pods. v1alpha2 keeps the subnet in each range, v1beta1 once for the pool."""

from __future__ import annotations

from openapi.definitions.egress import POOL_COLUMNS
from openapi.definitions.resource import Definition, Version, deprecated, root
from openapi.definitions.schema import (
    Schema,
    cel,
    choice,
    integer,
    items,
    record,
    required,
    string,
    strings,
)
from openapi.definitions.shapes import ip, ip_range, namespaced_name, usage

TEXT = (
    "Addresses for Pods in bridging mode and on secondary networks. Requires the feature gate AntreaIPAM. A "
    "pool with allocated addresses cannot be deleted."
)


def _immutable(field: str) -> Schema:
    return cel(("self == oldSelf", f"{field} is immutable"))


def _v1beta1() -> Schema:
    gateway = ip("Gateway of the subnet. Cannot be changed.") | _immutable("gateway")
    prefix = integer(
        "Prefix length of the subnet; at most 31 for IPv4. Cannot be changed.",
        1,
        127,
        **_immutable("prefixLength"),
    )
    subnet = {
        "gateway": required(gateway),
        "prefixLength": required(prefix),
        "vlan": integer("VLAN ID of the subnet. Default: 0, which means untagged.", 0, 4094),
    }
    spec = record(
        "The desired state.",
        {
            "ipRanges": required(
                items(
                    "Ranges to allocate from. They must lie in the subnet, and cannot overlap each other or "
                    "another IPPool. You can add ranges, but not change or remove them.",
                    ip_range(),
                )
            ),
            "subnetInfo": required(record("Subnet of all ranges.", subnet)),
        },
    )
    return root(TEXT, required(spec), _status())


def _v1alpha2() -> Schema:
    each = ip_range(
        gateway=ip("Gateway of the subnet."), prefixLength=integer("Length of the subnet's prefix.", 1, 128)
    )
    each["properties"]["vlan"] = integer("VLAN ID of the subnet. Default: 0, which means untagged.", 0, 4094)
    spec = record(
        "The desired state.",
        {
            "ipVersion": required(choice("IP family of the ranges.", 4, 6)),
            "ipRanges": required(items("Ranges with their subnet, which is the same for all.", each)),
        },
    )
    return root(TEXT, required(spec), _status())


def _status() -> Schema:
    stateful_set = namespaced_name("StatefulSet that has the address.", "StatefulSet", needed=False)
    stateful_set["properties"]["index"] = integer("Index of the Pod in the StatefulSet.")
    pod = namespaced_name("Pod that has the address.", "Pod", needed=False)
    pod["properties"] |= {
        "containerID": string("ID of the Pod's sandbox container."),
        "ifName": string("Interface of the Pod."),
        "nodeName": string("Node of the Pod. The agents of other Nodes cannot change this entry."),
    }
    address = {
        "ipAddress": string("The address."),
        "phase": string(
            "`Allocated` while a Pod has the address. For a StatefulSet, `Preallocated` before its first "
            "use, and `Reserved` afterwards."
        ),
        "owner": record("Owner of the address.", {"pod": pod, "statefulSet": stateful_set}),
    }
    return record(
        "The pool's allocations.",
        {
            "ipAddresses": items("Allocated addresses.", record("One address.", address)),
            "releasedIPs": strings(
                "The last 1,024 addresses that were released, oldest first. They are reused in this order, "
                "when no other address is free."
            ),
            "usage": usage(),
        },
    )


IP_POOL = Definition(
    "IPPool",
    "ippools",
    ["ipp"],
    [
        Version("v1beta1", _v1beta1(), POOL_COLUMNS, status=True),
        Version(
            "v1alpha2",
            _v1alpha2(),
            POOL_COLUMNS,
            status=True,
            storage=False,
            deprecation=deprecated("IPPool", "v1alpha2"),
        ),
    ],
    conversion="/convert/ippool",
)
