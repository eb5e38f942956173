"""The keys of controller_manager_config.yaml, and the settings from the command line and environment."""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from ipaddress import IPv4Network
from typing import Annotated, Any, Literal

import msgspec

from apis.multicluster import names
from apis.multicluster.details import MAX_POD_CIDRS
from client.leaderelection.config import LeaderElection
from runtime import config
from runtime.config import Defaulted, Inert, Section
from runtime.errors import ConfigurationError


class Health(Section):
    health_probe_bind_address: Defaulted[str] = ":8080"
    """The address that serves `/healthz` and `/readyz`, as `[HOST]:PORT`. `"0"` turns it off."""


class Metrics(Section):
    bind_address: Defaulted[str] = "0"
    """The address that serves `/metrics` without authentication, as `[HOST]:PORT`. `"0"` turns it off."""


class Webhook(Section):
    host: str = ""
    """The IP address to listen on. If empty, all addresses."""
    port: Defaulted[Annotated[int, msgspec.Meta(ge=0, le=65535)]] = 9443
    """The TCP port, on the host's network, that kube-apiserver must be able to reach."""
    cert_dir: Inert[str] = ""
    """The directory of upstream Antrea's webhook certificate."""


class MultiClusterConfig(Section):
    api_version: str = ""
    """The API version in the file's header. Any value is accepted."""
    kind: Literal["MultiClusterConfig"] = "MultiClusterConfig"
    """The kind in the file's header. Only the default is accepted."""
    health: Health = msgspec.field(default_factory=Health)
    """The listener for health probes."""
    metrics: Metrics = msgspec.field(default_factory=Metrics)
    """The listener for Prometheus metrics."""
    webhook: Webhook = msgspec.field(default_factory=Webhook)
    """The listener for admission webhooks."""
    leader_election: dict[str, Any] = {}
    """The election among this controller's replicas. Keys other than `leaseDuration` are accepted without
    effect. If the duration is invalid, the controller logs a warning and uses the default."""
    service_cidr: str = msgspec.field(name="serviceCIDR", default="")
    """The member's IPv4 Service range. If empty, it is discovered."""
    pod_cidrs: list[str] = msgspec.field(name="podCIDRs", default_factory=list)
    """The member's IPv4 Pod ranges. If empty, those of its Nodes. Members that run upstream Antrea see only
    the ranges that are set here."""
    gateway_ip_precedence: Defaulted[str] = msgspec.field(name="gatewayIPPrecedence", default="private")
    """The address at which other members reach a gateway Node: `private` or `internal` for its InternalIP,
    `public` or `external` for its ExternalIP. The Node annotation `multicluster.antrea.io/gateway-ip`
    overrides it."""
    endpoint_ip_type: Defaulted[str] = msgspec.field(name="endpointIPType", default="ClusterIP")
    """The addresses that a Service exports for [the translated path](docs/tasks/multicluster-gateways.md):
    `ClusterIP` or `PodIP`."""
    enable_stretched_network_policy: bool = False
    """Exchange the label identities that [`scope: ClusterSet`](docs/tasks/multicluster-policies.md) needs.
    Set it in the leader and in all members."""
    allowed_peer_cidrs: list[str] = msgspec.field(name="allowedPeerCIDRs", default_factory=list)
    """The IPv4 ranges in which other members' Pod and Service ranges must lie. This member routes no others.
    If empty, it accepts any unused range, and `antctl status` warns about public ones."""

    @property
    def exports_pod_ips(self) -> bool:
        return self.endpoint_ip_type == "PodIP"


@dataclass(frozen=True, slots=True)
class Settings:
    """The Namespace of a role that this process does not have is empty."""

    config: MultiClusterConfig = field(default_factory=MultiClusterConfig)
    leader_namespace: str = ""
    member_namespace: str = ""
    kubeconfig: str = ""
    source: str = "the defaults"
    notes: tuple[str, ...] = ()
    election: LeaderElection = field(default_factory=LeaderElection)

    @property
    def namespace(self) -> str:
        """The Namespace in which this process runs."""
        return self.member_namespace or self.leader_namespace


def load(path: str, role: str, kubeconfig: str = "", leader_namespace: str = "") -> Settings:
    """Read and check the configuration. Raises ConfigurationError."""
    source = path or "the defaults"
    loaded = config.load(path, MultiClusterConfig) if path else config.parse("", MultiClusterConfig, source)
    _check(loaded.value, source)
    own = os.environ.get("POD_NAMESPACE", "")
    if role == "leader":
        leader, member = leader_namespace or own or names.LEADER_NAMESPACE, ""
    else:
        leader = (leader_namespace or names.LEADER_NAMESPACE) if role == "both" else ""
        member = own or names.MEMBER_NAMESPACE
    remedy = "the leader and the member each need their own Namespace"
    config.check(leader != member, "--leader-namespace", "the command line", leader, remedy)
    election, warning = _leader_election(loaded.value, source)
    loaded.inert += [
        f"leaderElection.{key}" for key in loaded.value.leader_election if key != "leaseDuration"
    ]
    notes = tuple(filter(None, (*loaded.warnings, warning, loaded.inert_sentence(source))))
    return Settings(loaded.value, leader, member, kubeconfig, source, notes, election)


def _leader_election(value: MultiClusterConfig, source: str) -> tuple[LeaderElection, str]:
    """Return the election settings, or the defaults and a warning. Version 0.2.0 starts with any value."""
    given = value.leader_election.get("leaseDuration")
    election = LeaderElection(lease_duration="" if given is None else str(given))
    try:
        election.check(source)
    except ConfigurationError as error:
        return LeaderElection(), f"{error} The default is used instead."
    return election, ""


def _check(value: MultiClusterConfig, source: str) -> None:
    value.pod_cidrs = [_cidr(each, "podCIDRs", source) for each in value.pod_cidrs if each]
    value.allowed_peer_cidrs = [_cidr(each, "allowedPeerCIDRs", source) for each in value.allowed_peer_cidrs]
    value.service_cidr = value.service_cidr and _cidr(value.service_cidr, "serviceCIDR", source)
    for key, chosen, choices in (
        ("gatewayIPPrecedence", value.gateway_ip_precedence, ("private", "internal", "public", "external")),
        ("endpointIPType", value.endpoint_ip_type, ("ClusterIP", "PodIP")),
    ):
        config.check(chosen in choices, key, source, chosen, f"write {' or '.join(choices)}")
    count = len(value.pod_cidrs)
    config.check(
        count <= MAX_POD_CIDRS, "podCIDRs", source, f"{count} ranges", f"list at most {MAX_POD_CIDRS}"
    )
    for key, address in (
        ("health.healthProbeBindAddress", value.health.health_probe_bind_address),
        ("metrics.bindAddress", value.metrics.bind_address),
    ):
        try:
            bind_address(address)
        except ValueError:
            config.check(False, key, source, address, 'write HOST:PORT, :PORT, or "0" to turn it off')


def _cidr(text: str, key: str, source: str) -> str:
    try:
        text = str(IPv4Network(text, strict=False))
    except ValueError:
        config.check(False, key, source, text, "write an IPv4 range, such as 10.96.0.0/16")
    return text


def bind_address(text: str) -> tuple[str | None, int] | None:
    """Return the host and port, or None if the listener is turned off. Raises ValueError."""
    if text in ("", "0"):
        return None
    host, port = text.rsplit(":", 1)
    if not 0 <= int(port) <= 65535:
        raise ValueError(text)
    return host.strip("[]") or None, int(port)
