"""AntreaNodeConfig, BGPPolicy and NodeLatencyMonitor."""

from __future__ import annotations

from openapi.definitions.resource import AGE, Column, Definition, Version, root
from openapi.definitions.schema import (
    Schema,
    boolean,
    cel,
    choice,
    int32,
    integer,
    items,
    record,
    required,
    string,
    strings,
)
from openapi.definitions.shapes import ip, selector

INTERFACE = {"minLength": 1, "maxLength": 15, "pattern": "^[a-zA-Z0-9._-]+$"}
_VLAN = "(?:[0-9]{1,3}|[1-3][0-9]{3}|40[0-8][0-9]|409[0-4])"
VLANS = f"^({_VLAN}|{_VLAN}-{_VLAN})$"
KEPT_BRIDGES = (
    "oldSelf.all(o, self.exists(s, s.bridgeName == o.bridgeName))",
    "bridgeName is immutable — existing bridge names cannot be removed or renamed",
)


def _list_map(key: str) -> Schema:
    """Return the schema keywords that make server-side apply merge a list's items by this key."""
    return {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": [key]}


def _node_config() -> Schema:
    vlans = strings(
        "VLAN IDs or ranges up to 4094 that the interface carries, such as `100-200`. Include `0` for "
        "untagged networks. Default: all.",
        pattern=VLANS,
    )
    interface = {
        "name": required(string("Name of the interface.", **INTERFACE)),
        "allowedVLANs": vlans | {"x-kubernetes-list-type": "set"},
    }
    interfaces = items(
        "Interfaces that are ports of the bridge.",
        record("An interface of the Node.", interface),
        maxItems=8,
        **_list_map("name"),
    )
    bridge = {
        "bridgeName": required(string("Name of the bridge. Cannot be changed.", **INTERFACE)),
        "physicalInterfaces": interfaces,
        "enableMulticastSnooping": boolean("Enables multicast snooping on the bridge.", default=False),
    }
    bridges = items(
        "OVS bridges for secondary networks.",
        record("An OVS bridge.", bridge),
        maxItems=1,
        **_list_map("bridgeName"),
        **cel(KEPT_BRIDGES),
    )
    spec = record(
        "The desired state.",
        {
            "nodeSelector": required(selector("Selects the Nodes to configure.", typed=False)),
            "secondaryNetwork": record("Settings for secondary networks.", {"ovsBridges": bridges}),
        },
    )
    text = (
        "Configures the secondary network bridge of selected Nodes. If several select a Node, the oldest "
        "applies."
    )
    return root(text, required(spec))


def _asn(description: str) -> Schema:
    return integer(description, 1, 2**32 - 2, format="int64")


def _session_settings() -> dict[str, Schema]:
    """Return the peer fields that upstream lacks. The agent applies the defaults, so none are stored."""
    bfd = {
        "enabled": required(boolean("Whether to use BFD.")),
        "minReceiveIntervalMilliseconds": int32(
            "Minimum interval between the peer's BFD packets. Default: 300.", 10, 60000
        ),
        "minTransmitIntervalMilliseconds": int32(
            "Minimum interval between the Node's BFD packets. Default: 300.", 10, 60000
        ),
        "detectionMultiplier": int32("Missed packets that end the session. Default: 3.", 1, 255),
    }
    return {
        "gracefulRestartEnabled": boolean("Whether to offer graceful restart. Default: true."),
        "holdTimeSeconds": int32(
            "Time without a message after which the session ends. Default: 90.", 3, 65535
        ),
        "keepaliveIntervalSeconds": int32(
            "Interval between keepalives; ignored unless it is below `holdTimeSeconds`. Default: a third of "
            "the negotiated hold time.",
            1,
            65534,
        ),
        "connectRetrySeconds": int32("Timeout of a connection attempt. Default: 5.", 2, 65535),
        "idleHoldTimeAfterResetSeconds": int32("Pause after a session error. Default: 2.", 1, 3600),
        "bfd": record("Bidirectional Forwarding Detection. Off by default.", bfd),
    }


def _drain_on_taints() -> Schema:
    toleration = {
        "key": string("Key of the taint. With `Exists`, an empty key matches all taints."),
        "operator": choice("How the taint's value is compared. Default: `Equal`.", "Equal", "Exists"),
        "value": string("Value of the taint, for Equal."),
        "effect": choice("Effect of the taint. Default: all.", "NoSchedule", "PreferNoSchedule", "NoExecute"),
    }
    fields = {
        "enabled": required(
            boolean(
                "If true, a Node withdraws the routes while it has a NoSchedule or NoExecute taint that is "
                "not tolerated. If false, neither taints nor cordoning withdraw them."
            )
        ),
        "tolerations": items("Taints to ignore.", record("A toleration, as in a Pod.", toleration)),
    }
    return record(
        "When a Node withdraws its Service routes. Default: while it is cordoned, if another Node has them.",
        fields,
    )


def _bgp() -> Schema:
    peer = {
        "address": required(ip("Address of the peer.")),
        "port": int32("BGP port of the peer.", 1, 65535, default=179),
        "asn": required(_asn("AS number of the peer. If it equals `localASN`, the session is iBGP.")),
        "multihopTTL": int32(
            "TTL of BGP packets. An eBGP peer outside the Node's subnets needs 2 or more.", 1, 255, default=1
        ),
        "gracefulRestartTimeSeconds": int32(
            "Seconds that the peer keeps routes during a restart.", 1, 3600, default=120
        ),
        **_session_settings(),
    }
    members = items("AS numbers of the confederation's other members.", _asn("Member."))
    del members["items"]["description"]
    confederation = {
        "identifier": _asn("AS number that peers outside the confederation see."),
        "memberASNs": members,
    }
    ip_types = items(
        "Types of Service addresses to advertise.",
        {"type": "string", "enum": ["ClusterIP", "LoadBalancerIP", "ExternalIP"]},
    )
    advertisements = {
        "service": record("Advertises Service addresses.", {"ipTypes": ip_types}),
        "pod": record("Set to `{}` to advertise the Node's Pod CIDRs."),
        "egress": record("Set to `{}` to advertise the Egress IPs that the Node holds."),
    }
    spec = record(
        "The desired state.",
        {
            "nodeSelector": required(selector("Selects the Nodes to configure.", typed=False)),
            "localASN": required(_asn("AS number of the Nodes; in a confederation, their member AS.")),
            "listenPort": int32("TCP port on which the Nodes accept BGP sessions.", 1, 65535, default=179),
            "confederation": record("Confederation that the Nodes belong to.", confederation),
            "advertisements": record("Addresses to advertise. Default: none.", advertisements),
            "bgpPeers": items("Routers that each selected Node peers with.", record("A router.", peer)),
            "drainOnTaints": _drain_on_taints(),
        },
    )
    text = (
        "Makes Nodes advertise Service, Egress and Pod addresses to BGP peers. If several select a Node, "
        "the oldest applies. Requires the feature gate BGPPolicy."
    )
    return root(text, required(spec))


def _latency() -> Schema:
    interval = int32("Seconds between two probes of a Node.", 1, default=60)
    spec = record("The desired state.", {"pingIntervalSeconds": required(interval)})
    schema = root(
        "Makes Nodes measure the latency to each other. The object must be named `default`. Requires the "
        "feature gate NodeLatencyMonitor.",
        required(spec),
    )
    name = {"type": "string", "pattern": "^default$"}
    schema["properties"]["metadata"] = {"type": "object", "properties": {"name": name}}
    return schema


ANTREA_NODE_CONFIG = Definition(
    "AntreaNodeConfig", "antreanodeconfigs", ["anc"], [Version("v1alpha1", _node_config(), [AGE])]
)

BGP_POLICY = Definition(
    "BGPPolicy",
    "bgppolicies",
    [],
    [Version("v1alpha1", _bgp(), [Column("Local ASN", ".spec.localASN", "integer"), AGE])],
    labelled=False,
)

NODE_LATENCY_MONITOR = Definition(
    "NodeLatencyMonitor",
    "nodelatencymonitors",
    ["nlm"],
    [
        Version(
            "v1alpha1",
            _latency(),
            [Column("PingIntervalSeconds", ".spec.pingIntervalSeconds"), AGE],
        )
    ],
    labelled=False,
)
