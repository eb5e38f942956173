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
        "podSelector": selector("Selects Pods in all Namespaces, or in those of `namespaceSelector`."),
        "namespaceSelector": selector("Selects Namespaces. On its own, it selects all of their Pods."),
    }
    bandwidth = {
        "rate": required(string("Bits per second, as a quantity: 500k, 10M, 1Gi.")),
        "burst": required(string("Size of a burst in bits, as a quantity.")),
    }
    spec = record(
        "The desired state: an IP, a pool to allocate one from, or an IP in a pool.",
        {
            "appliedTo": required(
                record(
                    "Pods that use this Egress. Set one or both selectors; `{}` selects no Pods.", applied_to
                )
            ),
            "egressIP": ip(
                "Source IP of the traffic. With `externalIPPool`, it must be in that pool, and is allocated "
                "if absent. Without a pool there is no failover: assign the IP to a Node yourself, or use a "
                "Node's own. Loopback, multicast and IPv6 link-local addresses, and 169.254.0.240/28, are "
                "not assigned."
            ),
            "egressIPs": strings(
                "Up to 16 distinct source IPs of either family, paired by index with `externalIPPools`. "
                "An empty or missing entry is allocated from its pool. Without pools, assign the IPs to "
                "Nodes yourself.",
                **address,
            ),
            "externalIPPool": string("Name of the ExternalIPPool that provides the IP and its Nodes."),
            "externalIPPools": strings(
                "The ExternalIPPool of each entry of `egressIPs`. Repeat a pool to get several IPs from it."
            ),
            "bandwidth": record(
                "Rate limit for each Egress IP, shared by all of its Pods. Ignored without the agents' "
                "feature gate EgressTrafficShaping.",
                bandwidth,
            ),
            "destinations": items(
                "Destinations that the Egress applies to: 1 to 100 CIDRs, including exceptions. Among a "
                "Pod's Egresses, the longest matching prefix wins. Default: all destinations.",
                ip_block("A destination network.") | {"required": ["cidr"]},
            ),
            "strictEnforcement": boolean(
                "Drops the traffic while the Egress has no working address, instead of using another Egress "
                "or the Node's address. Default: `false`."
            ),
        },
        **one_of(any_of("egressIP", "externalIPPool"), any_of("egressIPs", "externalIPPools")),
    )
    assignment = {
        "egressIP": string("The address."),
        "egressNode": string("Node that has the address."),
        "message": string("Why no Node has the address."),
    }
    status = record(
        "The Egress IPs and their Nodes.",
        {
            "egressNode": string("Node that has the address."),
            "egressIP": string("Address in use. With `egressIPs`, the first that is on a Node."),
            "assignments": items("State of each entry of `egressIPs`.", record("An address.", assignment)),
            "allocatedIPs": strings("Entries of `egressIPs` that are allocated from their pools."),
            "cloudRefusedIPs": strings("Entries of `egressIPs` that the cloud does not route to their Node."),
            "conditions": conditions("IPAllocated", "IPAssigned", "IPConflict", "Overruled"),
        },
    )
    return root(
        "Sets the source IP of traffic from selected Pods that leaves the cluster.", required(spec), status
    )


def _external_ip_pool() -> Schema:
    subnet = {
        "gateway": required(ip("Gateway of the subnet.")),
        "prefixLength": required(integer("Prefix length of the subnet; at most 31 for IPv4.", 1, 127)),
        "vlan": integer("VLAN ID of the subnet. Default: 0, which means untagged.", 0, 4094),
    }
    spec = record(
        "The desired state.",
        {
            "ipRanges": required(
                items(
                    "Ranges to allocate from. They cannot overlap each other or another ExternalIPPool. You "
                    "can add ranges, but not change or remove them. The first and last address of a `cidr` "
                    "are not allocated, so write a single address as `start` and `end`.",
                    ip_range(),
                )
            ),
            "subnetInfo": record(
                "Subnet of the Egress IPs, if it differs from the Nodes' subnet. It must contain all "
                "ranges. Requires the feature gate EgressSeparateSubnet.",
                subnet,
            ),
            "nodeSelector": required(selector("Selects the Nodes that can hold the pool's addresses.")),
        },
    )
    status = record("The observed state.", {"usage": usage()})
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
