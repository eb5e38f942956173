"""ClusterNetworkPolicy (ACNP) and NetworkPolicy (ANNP) of crd.antrea.io.

An ACNP can select Namespaces, ServiceAccounts and Services cluster-wide; an ANNP can select ExternalEntities.
IGMP queries and ``scope`` are ingress-only; IGMP reports, ``fqdn`` and ``toServices`` are egress-only.
"""

from __future__ import annotations

from dataclasses import dataclass

from apis.antrea.tiers import BUILT_IN, DEFAULT_TIER
from openapi.definitions.resource import AGE, Column, Definition, Version, root
from openapi.definitions.schema import (
    Schema,
    boolean,
    choice,
    int_or_string,
    integer,
    items,
    one_of,
    record,
    required,
    string,
    strings,
)
from openapi.definitions.shapes import conditions, ip, ip_block, namespaced_name, selector

LOG_LABEL = "^(([A-Za-z0-9][-A-Za-z0-9_.]{0,61})?[A-Za-z0-9])?$"
METHODS = ("GET", "POST", "PUT", "HEAD", "DELETE", "TRACE", "OPTIONS", "CONNECT", "PATCH")
IGMP_QUERY = 0x11
IGMP_REPORTS = (0x12, 0x16, 0x22)  # of versions 1, 2 and 3
SCOPES = ("Cluster", "ClusterSet")
_EXCLUSIVE = ("group", "serviceAccount", "service", "nodeSelector")


@dataclass(frozen=True, slots=True)
class Scope:
    """Builds the schemas of an ACNP if ``cluster`` is true, otherwise of an ANNP."""

    cluster: bool

    @property
    def group(self) -> Schema:
        if self.cluster:
            return string("Name of a ClusterGroup. A group that does not exist selects nothing.")
        return string(
            "Name of a Group in the policy's Namespace. A group that does not exist selects nothing. "
            "In `appliedTo`, it must not select Pods of other Namespaces."
        )

    @property
    def pods(self) -> Schema:
        where = (
            "all Namespaces, or in those of `namespaceSelector`" if self.cluster else "the policy's Namespace"
        )
        return selector(f"Selects Pods in {where}.")

    def applied_to(self) -> Schema:
        fields = self._workloads()
        if self.cluster:
            fields |= {
                "serviceAccount": _service_account(),
                "service": _node_port_service(),
                "nodeSelector": selector(
                    "Selects Nodes, to filter their own traffic. Requires the feature gate "
                    "NodeNetworkPolicy. The rules cannot use `Pass`, `fqdn`, `toServices`, named ports, "
                    "`igmp` or `l7Protocols`."
                ),
            }
        else:
            fields["externalEntitySelector"] = _external_entities()
        return items(
            "Workloads that the policy applies to. Set `appliedTo` either here or in every rule, not both.",
            self._entry(fields),
        )

    def rule_applied_to(self, ingress: bool) -> Schema:
        fields = self._workloads()
        if self.cluster:
            fields["serviceAccount"] = _service_account()
            if ingress:
                fields["service"] = _node_port_service()
        return items(
            "Workloads that this rule applies to. Required without `spec.appliedTo`, and forbidden with it.",
            self._entry(fields),
        )

    def _workloads(self) -> dict[str, Schema]:
        """Return the appliedTo fields shared by rules and policies."""
        fields = {"podSelector": self.pods, "group": self.group}
        if self.cluster:
            fields["namespaceSelector"] = selector(
                "Selects all Pods of these Namespaces, unless another selector of the entry narrows them."
            )
        return fields

    def peers(self, ingress: bool) -> Schema:
        pods = "all Namespaces" if self.cluster else "the policy's Namespace"
        fields = {
            "podSelector": selector(f"Selects Pods in {pods}, unless the entry selects Namespaces."),
            "namespaceSelector": selector(
                "Selects all Pods of these Namespaces, unless another selector of the entry narrows them."
            ),
            "nodeSelector": selector("Selects Nodes. Matches their own addresses, not those of their Pods."),
            "ipBlock": ip_block("Matches a range of IP addresses."),
            "group": self.group,
        }
        if self.cluster:
            fields |= {"namespaces": _namespaces(), "serviceAccount": _service_account()}
        else:
            fields["externalEntitySelector"] = _external_entities()
        if ingress:
            fields["scope"] = choice(
                "With `ClusterSet`, the entry selects Pods in all member clusters. That requires "
                "`enableStretchedNetworkPolicy`. Default: `Cluster`.",
                *SCOPES,
            )
            return items(
                "Sources, any of which can match. If absent or empty, all sources match.", self._entry(fields)
            )
        fields["fqdn"] = string(
            "Domain name of letters, digits, `-`, `.` and `*`; case is ignored. `*` matches any characters, "
            "including dots: `*.example.com` matches `a.b.example.com`, but not `example.com`. The Pod's "
            "DNS queries must be allowed separately."
        )
        return items(
            "Destinations, any of which can match. If absent or empty, all destinations match. Traffic to a "
            "Service is matched by its endpoint's address and port. A rule with a multicast `ipBlock` must "
            "be `Allow` or `Drop`, and cannot also have a unicast `ipBlock`.",
            self._entry(fields),
        )

    def services(self) -> Schema:
        reach = (
            "`ClusterSet` selects the imported multi-cluster Service instead of the local one. Default: "
            "`Cluster`."
        )
        namespace = string("Namespace of the Service.")
        if not self.cluster:
            namespace["description"] += " Default: the policy's Namespace."
        fields = {
            "name": required(string("Name of the Service.")),
            "namespace": required(namespace) if self.cluster else namespace,
            "scope": choice(reach, *SCOPES) if self.cluster else string(reach),
        }
        return items(
            "Destination Services. Direct connections to their Pods do not match. Requires AntreaProxy. "
            "Cannot be combined with `to`, `ports`, `protocols` or `l7Protocols`.",
            record("A Service.", fields),
        )

    def rules(self, ingress: bool) -> Schema:
        fields = {
            "action": required(
                choice(
                    "What happens to the traffic. `Drop` discards it silently, and `Reject` also notifies "
                    "the client. `Pass` skips the remaining Antrea rules, so that Kubernetes "
                    "NetworkPolicies and then the `baseline` tier decide. `Pass` is not allowed in that "
                    "tier.",
                    "Allow",
                    "Drop",
                    "Reject",
                    "Pass",
                )
            ),
            "name": string("Name of the rule, unique in the policy. Generated if absent."),
            "enableLogging": boolean(
                "Logs matching traffic to the Node's `np.log`, or to the kernel log in a policy for Nodes. "
                "Default: `false`."
            ),
            "logLabel": string(
                "Text to add to the rule's log lines: up to 63 letters, digits, `-`, `_` or `.`. The kernel "
                "log keeps only 12.",
                pattern=LOG_LABEL,
            ),
            "ports": _ports(),
            "protocols": _protocols(ingress),
            "l7Protocols": _l7_protocols(),
            "from" if ingress else "to": self.peers(ingress),
        }
        if not ingress:
            fields["toServices"] = self.services()
        fields["appliedTo"] = self.rule_applied_to(ingress)
        direction = "to" if ingress else "from"
        text = (
            f"Rules for connections {direction} the selected workloads. The first matching rule decides. If "
            "none matches, the next policy is evaluated. Replies are always allowed."
        )
        return items(
            text,
            record(
                "A rule matches a connection if a peer matches, and also an entry of `ports` or "
                "`protocols`. If both lists are absent or empty, it matches all ports and protocols.",
                fields,
            ),
        )

    def policy(self) -> Schema:
        kind = "in the whole cluster" if self.cluster else "in one Namespace"
        tiers = ", ".join(f"`{name}`" for name in BUILT_IN)
        priority = {
            "description": "Order within the tier: lower values are evaluated first. Can be a fraction.",
            "type": "number",
            "format": "float",
            "minimum": 1.0,
            "maximum": 10000.0,
        }
        spec = record(
            "The desired state.",
            {
                "tier": string(
                    f"Name of an existing Tier. The built-in ones, in order of evaluation, are {tiers}. Only "
                    f"`baseline` comes after Kubernetes NetworkPolicies. Default: `{DEFAULT_TIER}`."
                ),
                "priority": required(priority),
                "appliedTo": self.applied_to(),
                "ingress": self.rules(ingress=True),
                "egress": self.rules(ingress=False),
            },
        )
        return root(
            f"Ordered rules that allow or deny the traffic of workloads {kind}. Unlike a Kubernetes "
            "NetworkPolicy, it does not isolate them: to deny other traffic, end with a `Drop` rule.",
            spec,
            _status(),
        )

    def _entry(self, fields: dict[str, Schema]) -> Schema:
        """Build the schema of a peer or an appliedTo entry, and describe which fields exclude each other."""
        alone = ", ".join(f"`{name}`" for name in fields if name in _EXCLUSIVE)
        text = f"All selectors of one entry must match. Must be the entry's only field: {alone}. "
        if ignoring := " or ".join(f"`{name}`" for name in ("ipBlock", "fqdn") if name in fields):
            text += f"Combining {ignoring} with another field causes a warning. "
        if self.cluster:
            return record(text + "An empty entry is rejected; `podSelector: {}` selects all Pods.", fields)
        return record(text + "An empty entry selects all Pods of the policy's Namespace.", fields)


def _service_account() -> Schema:
    return namespaced_name("Selects the Pods that run as this ServiceAccount.", "ServiceAccount")


def _external_entities() -> Schema:
    return selector(
        "Selects ExternalEntities, by default in the policy's Namespace. Cannot be combined with "
        "`podSelector`."
    )


def _node_port_service() -> Schema:
    return namespaced_name(
        "Selects a Service, to filter traffic to its NodePorts and load balancer addresses. Requires "
        "`proxyAll`. All entries of the list must then be Services, and can have only ingress rules whose "
        "peers are `ipBlock`s.",
        "Service",
    )


def _namespaces() -> Schema:
    fields = {
        "match": choice("`Self` selects the Pod's own Namespace.", "Self"),
        "sameLabels": strings(
            "One or more label keys. Selects the Namespaces that have the same values for them as the Pod's "
            "own. If the Pod's Namespace lacks one of the labels, the entry matches nothing."
        ),
    }
    return record(
        "Selects Namespaces relative to each Pod that the rule applies to. `podSelector` can narrow their "
        "Pods. Cannot be combined with `namespaceSelector`.",
        fields,
        minProperties=1,
        maxProperties=1,
    )


def _ports() -> Schema:
    fields = {
        "protocol": choice("Transport protocol. Default: `TCP`.", "TCP", "UDP", "SCTP"),
        "port": int_or_string(
            "Destination port: a number from 1 to 65535, or the name of a port of the destination Pod. "
            "Default: all ports."
        ),
        "endPort": integer(
            "Last destination port of a range, from `port` to 65535. Requires a numeric `port`."
        ),
        "sourcePort": integer("Source port, from 1 to 65535. Default: all ports."),
        "sourceEndPort": integer(
            "Last source port of a range, from `sourcePort` to 65535. Requires `sourcePort`."
        ),
    }
    return items("TCP, UDP or SCTP ports to match.", record("A port or a range of ports.", fields))


def _protocols(ingress: bool) -> Schema:
    icmp = {
        "icmpType": integer(
            "Message type. An echo request is 8 in IPv4 and 128 in IPv6. Default: all types.", 0, 255
        ),
        "icmpCode": integer("Message code. Default: all codes.", 0, 255),
    }
    igmp_types = (IGMP_QUERY,) if ingress else IGMP_REPORTS
    meaning = "17 is a query" if ingress else "18, 22 and 34 are the reports of IGMPv1, v2 and v3"
    igmp = {
        "igmpType": choice(f"Message type: {meaning}. Default: all types.", *igmp_types),
        "groupAddress": ip(
            "IPv4 multicast address of the group; queries use 224.0.0.1. Default: all groups."
        ),
    }
    fields = {
        "icmp": record("Matches ICMP and ICMPv6 messages.", icmp),
        "igmp": record(
            "Matches IGMP messages. The action must be `Allow` or `Drop`. Neither this rule nor a later one "
            "can have `from`, `to`, `toServices` or `ports`; egress rules count as later than ingress "
            "rules. No rule of the policy can have `icmp`.",
            igmp,
        ),
    }
    each = record("One protocol.", fields, **one_of("icmp", "igmp"))
    return items("ICMP or IGMP messages to match.", each)


def _l7_protocols() -> Schema:
    http = {
        "host": string(
            "The Host header, or the host of a proxy request or CONNECT, without the port. Case is ignored. "
            "A `*` at the start or end is a wildcard."
        ),
        "method": choice("Method of the request.", *METHODS),
        "path": string(
            "The path with its query: `/api` does not match `/api?page=2`, but `/api*` does. A `*` at the "
            "start or end is a wildcard; one at the start does not reach into the query. A request with a "
            "`..` segment matches no path."
        ),
    }
    tls = {
        "sni": string(
            "Server name in the ClientHello; a client that sends none does not match. Case is ignored. A "
            "`*` at the start or end is a wildcard."
        )
    }
    fields = {
        "http": record(
            "Allows HTTP requests that match all of the fields that are set; `{}` allows all. The rule's "
            "`ports` must be TCP, and it cannot have `protocols`.",
            http,
        ),
        "tls": record("Allows TLS connections; `{}` allows all.", tls),
    }
    each = record("One protocol.", fields, **one_of("http", "tls"))
    return items(
        "Restricts the connections that the rule matches. Those that match no entry are reset, and later "
        "rules are not evaluated. Requires the action `Allow` and the feature gate L7NetworkPolicy.",
        each,
    )


def _status() -> Schema:
    return record(
        "Whether the Nodes enforce the policy.",
        {
            "phase": string(
                "`Pending`, `Realizing`, `Realized` once all of its Nodes enforce the policy, or `Failed`. "
                "The conditions explain a failure."
            ),
            "observedGeneration": integer("Generation of the policy that the status describes."),
            "currentNodesRealized": integer("Number of Nodes that enforce this generation."),
            "desiredNodesRealized": integer("Number of Nodes that must enforce the policy."),
            "conditions": conditions(
                "Realizable",
                "RealizationFailure",
                "WaitingForMulticluster",
                "ScopeIgnored",
                "PeerFieldIgnored",
            ),
        },
    )


COLUMNS = (
    Column("Tier", ".spec.tier"),
    Column("Priority", ".spec.priority", "number", "float"),
    Column("Desired Nodes", ".status.desiredNodesRealized", "number", "int32"),
    Column("Current Nodes", ".status.currentNodesRealized", "number", "int32"),
    AGE,
    # Not in upstream Antrea. It comes last so that the other columns keep their positions.
    Column("Enforcement", r".metadata.annotations.policy\.antrea\.io/enforcement"),
)

CLUSTER_NETWORK_POLICY = Definition(
    "ClusterNetworkPolicy",
    "clusternetworkpolicies",
    ["acnp"],
    [Version("v1beta1", Scope(cluster=True).policy(), COLUMNS, status=True)],
)

NETWORK_POLICY = Definition(
    "NetworkPolicy",
    "networkpolicies",
    ["annp", "anp"],
    [Version("v1beta1", Scope(cluster=False).policy(), COLUMNS, status=True)],
    namespaced=True,
)
