"""The API objects of the long-lived clients, and the stages that their Services and Egress go through."""

from __future__ import annotations

import enum
from typing import Any

from lab.apply import Document
from tests.e2e.upgrades import document, pods

NAMESPACE = "long-lived"  # no other policy selects its Pods for port 80
ENDPOINTS = ("blue", "green")
# The lab allocates from the start of each range, so these stay free while their Services are deleted.
CLUSTER_IP, AFFINITY_IP, NODE_PORT = "10.96.255.1", "10.96.255.2", 32700
# Addresses of the outside host. The policy rejects those of NAMED_CIDR, unless a DNS response had them.
SERVER, NAMED_CIDR = "198.18.1.1", "198.18.1.8/29"
CACHED, ROTATING, UNNAMED = "198.18.1.9", ("198.18.1.10", "198.18.1.11"), "198.18.1.12"
DOMAIN = "long-lived.test"

_CLIENTS = pods(longLived="client")
_PORTS = [{"name": protocol.lower(), "protocol": protocol, "port": 80} for protocol in ("TCP", "UDP")]


class Stage(enum.StrEnum):
    """Each stage follows the one before it, and the first follows the last."""

    ABSENT = "absent"  # there are no Services and no Egress
    CREATED = "created"  # the Services select blue, and the Egress applies to all destinations
    SWITCHED = "switched"  # the Services select green, and the Egress is narrowed to exclude SERVER
    RESTORED = "restored"  # the Services select blue, and the Egress's destinations include SERVER

    def after(self, steps: int = 1) -> Stage:
        stages = list(Stage)
        return stages[(stages.index(self) + steps) % len(stages)]

    @property
    def endpoint(self) -> str | None:
        return None if self is Stage.ABSENT else ENDPOINTS[self is Stage.SWITCHED]

    @property
    def has_egress_ip(self) -> bool:
        return self in (Stage.CREATED, Stage.RESTORED)


def _service(name: str, selector: dict[str, Any], **spec: Any) -> Document:
    return document("Service", name, {"selector": selector, "ports": _PORTS} | spec, "v1")


def permanent(node: str, egress_ip: str) -> list[Document]:
    """Return the Egress's pool on ``node``, and a Service that keeps former endpoints in use."""
    pool = {
        "ipRanges": [{"start": egress_ip, "end": egress_ip}],
        "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": node}},
    }
    return [document("ExternalIPPool", NAMESPACE, pool), _service("all", {"longLived": "endpoint"})]


def policy() -> Document:
    rules = [
        {"action": "Allow", "to": [{"fqdn": f"*.{DOMAIN}"}]},
        {"action": "Reject", "to": [{"ipBlock": {"cidr": NAMED_CIDR}}]},
    ]
    return document("NetworkPolicy", "names", {"priority": 5, "appliedTo": [_CLIENTS], "egress": rules})


def services(stage: Stage) -> list[Document]:
    selector, ports = {"color": stage.endpoint}, [port | {"nodePort": NODE_PORT} for port in _PORTS]
    return [
        _service("plain", selector, clusterIP=CLUSTER_IP, type="NodePort", ports=ports),
        _service("affinity", selector, clusterIP=AFFINITY_IP, sessionAffinity="ClientIP"),
    ]


def egress(stage: Stage, egress_ip: str) -> Document:
    spec: dict[str, Any] = {"appliedTo": _CLIENTS, "externalIPPool": NAMESPACE, "egressIP": egress_ip}
    if stage is not Stage.CREATED:
        spec["destinations"] = [{"cidr": f"{SERVER}/32" if stage.has_egress_ip else NAMED_CIDR}]
    return document("Egress", NAMESPACE, spec)
