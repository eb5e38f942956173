"""TrafficControl: mirrors or redirects Pods' traffic to a port."""

from __future__ import annotations

from openapi.definitions.resource import AGE, Column, Definition, Version, root
from openapi.definitions.schema import Schema, choice, integer, one_of, record, required, string
from openapi.definitions.shapes import ip, port_number, selector


def _named(description: str, what: str) -> Schema:
    return record(
        description,
        {"name": required(string(f"Name of the {what}: up to 15 letters, digits, `.`, `_` or `-`."))},
    )


def _tunnel(protocol: str, **fields: Schema) -> Schema:
    return record(
        f"{protocol} tunnel.",
        {"remoteIP": required(ip("Unicast address of the tunnel's remote end.")), **fields},
    )


def _identified(protocol: str) -> Schema:
    return _tunnel(
        protocol,
        vni=integer("Virtual network identifier. Default: 0.", 0, 2**24 - 1),
        destinationPort=port_number("Remote UDP port. Default: 4789 for VXLAN, 6081 for Geneve."),
    )


def _erspan() -> Schema:
    return _tunnel(
        "ERSPAN",
        sessionID=integer("ERSPAN session ID.", 0, 1023),
        version=required(choice("ERSPAN version.", 1, 2)),
        index=integer("Port index for version 1, from 0 to 1048575."),
        dir=choice("Direction bit for version 2: 0 is ingress and 1 is egress.", 0, 1),
        hardwareID=integer("ID of the ERSPAN engine for version 2, from 0 to 63."),
    )


def _port(description: str, **more: Schema) -> Schema:
    kinds = {
        "ovsInternal": _named("An OVS internal port, which the agent creates on every Node.", "port"),
        "device": _named(
            "A network device that you create on the Nodes of the selected Pods. It must have no IP "
            "address, and no bridge, bond or VLAN may use it. The agent brings it up, raises its MTU to the "
            "Pod MTU, and disables its IPv6, forwarding and transmit offloads.",
            "device",
        ),
        "geneve": _identified("Geneve"),
        "vxlan": _identified("VXLAN"),
        "gre": _tunnel("GRE", key=integer("GRE key.", 0, 2**32 - 1)),
        **more,
    }
    return record(description, kinds, **one_of(*kinds))


def _spec() -> Schema:
    applied_to = {
        "podSelector": selector(
            "Selects Pods in all Namespaces, or in those of `namespaceSelector`.", typed=False
        ),
        "namespaceSelector": selector(
            "Selects Namespaces. On its own, it selects all of their Pods.", typed=False
        ),
    }
    return record(
        "The desired state.",
        {
            "appliedTo": required(record("Pods whose traffic is selected.", applied_to)),
            "direction": required(
                choice(
                    "`Ingress` is traffic to the Pod, and `Egress` is traffic from it.",
                    "Ingress",
                    "Egress",
                    "Both",
                )
            ),
            "action": required(
                choice(
                    "`Mirror` sends copies. `Redirect` sends the packets themselves, and forwards those "
                    "that return.",
                    "Mirror",
                    "Redirect",
                )
            ),
            "targetPort": required(_port("Port that receives the traffic.", erspan=_erspan())),
            "returnPort": _port(
                "Port on which redirected traffic returns. Required for `Redirect`, and ignored for `Mirror`."
            ),
        },
    )


TRAFFIC_CONTROL = Definition(
    "TrafficControl",
    "trafficcontrols",
    ["tc"],
    [
        Version(
            "v1alpha2",
            root(
                "Mirrors or redirects the traffic of selected Pods to a device or tunnel. Requires the "
                "feature gate TrafficControl.",
                required(_spec()),
            ),
            [Column("Direction", ".spec.direction"), Column("Action", ".spec.action"), AGE],
            status=True,  # without a schema: whatever is written there is pruned
        )
    ],
    labelled=False,
)
