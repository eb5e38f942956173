"""Egress and ExternalIPPool.

Both are also served as v1alpha2, for Antrea 1.x manifests, with the v1beta1 schema. With the old schema, a
read-modify-write would lose newer fields, and non-string selector values would be stored and break typed
clients. The controller converts between versions because a CIDR of one or two addresses had a different
meaning in v1alpha2.
"""

from __future__ import annotations

from openapi.definitions.resource import AGE, Column, Definition, Version, deprecated, root
from openapi.definitions.schema import (
    Schema,
    any_of,
    boolean,
    integer,
    items,
    one_of,
    record,
    required,
    string,
    strings,
)
from openapi.definitions.shapes import conditions, ip, ip_block, ip_range, selector, usage


def _egress() -> Schema:
    address = {"oneOf": [{"maxLength": 0}, {"format": "ipv4"}, {"format": "ipv6"}]}
    applied_to = {
        "podSelector": selector("Pods, in all Namespaces unless some are selected."),
        "namespaceSelector": selector("Namespaces in which Pods are selected."),
    }
    bandwidth = {
        "rate": required(string("Bits per second, as a quantity: 500k, 10M, 1Gi.")),
        "burst": required(string("Bits that may pass at once, as a quantity.")),
    }
    spec = record(
        "The desired state: an IP, a pool to allocate one from, or an IP in a pool.",
        {
            "appliedTo": required(record("Pods that use this Egress.", applied_to)),
            "egressIP": ip("Source address that the traffic gets."),
            "egressIPs": strings(
                "Several source addresses, paired by index with externalIPPools.", **address
            ),
            "externalIPPool": string("ExternalIPPool that the address belongs to."),
            "externalIPPools": strings("The ExternalIPPool of each address. A pool can be repeated."),
            "bandwidth": record("Limit for the traffic of all Pods that share an address.", bandwidth),
            "destinations": items(
                "Destinations that the Egress applies to; all by default. The longest prefix wins.",
                ip_block("A destination network.") | {"required": ["cidr"]},
            ),
            "strictEnforcement": boolean("Drop the traffic while the Egress has no working address."),
        },
        **one_of(any_of("egressIP", "externalIPPool"), any_of("egressIPs", "externalIPPools")),
    )
    assignment = {
        "egressIP": string("The address."),
        "egressNode": string("Node that has the address."),
        "message": string("Why no Node has the address."),
    }
    status = record(
        "Where the traffic leaves.",
        {
            "egressNode": string("Node that has the address."),
            "egressIP": string("Address in use. With egressIPs, the first that is on a Node."),
            "assignments": items("The state of each of egressIPs.", record("An address.", assignment)),
            "allocatedIPs": strings("Those of egressIPs that their pools have allocated to this Egress."),
            "cloudRefusedIPs": strings("Those of egressIPs that the cloud does not deliver to their Node."),
            "conditions": conditions("IPAllocated", "IPAssigned", "Overruled"),
        },
    )
    return root("The source address with which Pods' traffic leaves the cluster.", required(spec), status)


def _external_ip_pool() -> Schema:
    subnet = {
        "gateway": required(ip("Router of the subnet.")),
        "prefixLength": required(integer("Length of the subnet's prefix.", 1, 127)),
        "vlan": integer("VLAN of the subnet; 0 is none.", 0, 4094),
    }
    spec = record(
        "The desired state.",
        {
            "ipRanges": required(items("Ranges that addresses are taken from.", ip_range())),
            "subnetInfo": record("Subnet of the addresses, where it is not that of the Nodes.", subnet),
            "nodeSelector": required(selector("Nodes that may hold addresses of the pool.")),
        },
    )
    status = record("How the pool is used.", {"usage": usage()})
    text = "Addresses assigned to Nodes, for Egresses and for Services of type LoadBalancer."
    return root(text, required(spec), status)


EGRESS_COLUMNS = (Column("EgressIP", ".status.egressIP"), AGE, Column("Node", ".status.egressNode"))
POOL_COLUMNS = (
    Column("Total", ".status.usage.total", "integer"),
    Column("Used", ".status.usage.used", "integer"),
    AGE,
)


def _versions(kind: str, schema: Schema, columns: tuple[Column, ...]) -> list[Version]:
    warning = deprecated(kind, "v1alpha2")
    return [
        Version("v1beta1", schema, columns, status=True),
        Version("v1alpha2", schema, columns, status=True, storage=False, deprecation=warning),
    ]


EGRESS = Definition(
    "Egress",
    "egresses",
    ["eg"],
    _versions("Egress", _egress(), EGRESS_COLUMNS),
    conversion="/convert/egress",
)

EXTERNAL_IP_POOL = Definition(
    "ExternalIPPool",
    "externalippools",
    ["eip"],
    _versions("ExternalIPPool", _external_ip_pool(), POOL_COLUMNS),
    conversion="/convert/externalippool",
)
