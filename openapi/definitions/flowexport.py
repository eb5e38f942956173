"""FlowExporterDestination: where agents send records of connections."""

from __future__ import annotations

from openapi.definitions.resource import Column, Definition, Version, root
from openapi.definitions.schema import Schema, choice, int32, items, one_of, record, required, string
from openapi.definitions.shapes import namespaced_name


def _reference(description: str, what: str) -> Schema:
    return namespaced_name(description, what, minLength=1)


def _flow_destination() -> Schema:
    ipfix = {"transport": required(choice("Transport protocol.", "tcp", "udp", "tls"))}
    protocol = {
        "ipfix": record("Sends IPFIX records.", ipfix),
        "grpc": record("Set to `{}` to send to the flow aggregator with gRPC over TLS."),
    }
    tls = {
        "minTLSVersion": choice(
            "Minimum TLS version for IPFIX. gRPC accepts 1.2 and 1.3.",
            "VersionTLS12",
            "VersionTLS13",
            default="VersionTLS12",
        ),
        "serverName": string(
            "Name that the server's certificate must have. Default: `NAME.NAMESPACE.svc` for a Service, "
            "otherwise the host of `address`.",
            minLength=1,
        ),
        "caConfigMap": required(
            _reference(
                "ConfigMap with the CA certificate in `ca.crt`. Agents need permission to get it.",
                "ConfigMap",
            )
        ),
        "clientSecret": _reference(
            "Secret with a client certificate in `tls.crt` and `tls.key`. Agents need permission to get it.",
            "Secret",
        ),
    }
    protocols = items(
        "Protocols of the connections to export. Default: all.",
        {"type": "string", "enum": ["tcp", "udp", "sctp"]},
    )
    timeout = "Seconds after which an {} flow is exported."
    spec = record(
        "The desired state.",
        {
            "address": required(
                string("The collector, as `HOST:PORT` or `NAMESPACE/SERVICE:PORT`.", pattern="^.+:[0-9]+$")
            ),
            "protocol": required(record("Export protocol.", protocol, **one_of(*protocol))),
            "filter": record("Restricts the exported flows.", {"protocols": protocols}),
            "activeFlowExportTimeoutSeconds": int32(timeout.format("active"), 1, default=5),
            "idleFlowExportTimeoutSeconds": int32(timeout.format("idle"), 1, default=15),
            "tlsConfig": record(
                "TLS settings. Required for `grpc`, and for `ipfix` with the transport `tls`.", tls
            ),
        },
    )
    return root(
        "A collector to which agents export flow records. Requires the feature gate FlowExporter.",
        required(spec),
    )


FLOW_EXPORTER_DESTINATION = Definition(
    "FlowExporterDestination",
    "flowexporterdestinations",
    ["flowexporterdest"],
    [Version("v1alpha1", _flow_destination(), [Column("Address:Port", ".spec.address")])],
)
