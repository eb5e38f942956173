"""ExternalNode and ExternalEntity: machines outside the cluster."""

from __future__ import annotations

from openapi.definitions.resource import Definition, Version, root
from openapi.definitions.schema import Schema, choice, int_or_string, items, record, required, string
from openapi.definitions.shapes import conditions, ip


def _entity() -> Schema:
    endpoint = {"ip": ip("IP address."), "name": string("Name of the endpoint.")}
    port = {
        "protocol": choice("Transport protocol.", "TCP", "UDP", "SCTP"),
        "port": int_or_string("Port number."),
        "name": string("Name of the port."),
    }
    spec = record(
        "The desired state.",
        {
            "endpoints": items("Addresses of the entity.", record("One address.", endpoint)),
            "ports": items("Named ports that policy rules can refer to.", record("One port.", port)),
            "externalNode": string("Name of the ExternalNode whose agent enforces the entity's policies."),
        },
    )
    return root(
        "A workload outside the cluster that policies can select by its labels. The controller creates one "
        "for each ExternalNode.",
        spec,
    )


def _node() -> Schema:
    addresses = items(
        "Addresses of the interface. Without them, the condition Valid is False.",
        ip("IP address."),
        minItems=1,
    )
    del addresses["items"]["description"]
    interface = {"ips": addresses, "name": string("Name of the interface, such as `eth0`.")}
    interfaces = items(
        "The one interface on which policies are enforced.",
        record("An interface.", interface),
        minItems=1,
        maxItems=1,
    )
    spec = record("The desired state.", {"interfaces": required(interfaces)})
    status = record("The observed state.", {"conditions": conditions("Valid", "InterfaceReady")})
    return root("A machine outside the cluster on which an agent enforces policies.", required(spec), status)


EXTERNAL_ENTITY = Definition(
    "ExternalEntity",
    "externalentities",
    ["ee"],
    [Version("v1alpha2", _entity())],
    namespaced=True,
)

EXTERNAL_NODE = Definition(
    "ExternalNode",
    "externalnodes",
    ["en"],
    [Version("v1alpha1", _node(), status=True)],
    namespaced=True,
)
