"""antrea-controller.conf: upstream's keys, and a few of our own for processes that share a file system."""

from __future__ import annotations

import os
import ssl
from collections.abc import Iterable
from dataclasses import dataclass
from typing import ClassVar, Protocol

import msgspec

from client.leaderelection.config import LeaderElection
from controller.config.egress import EgressAWS
from controller.config.ipsec import IPsecCSRSigner
from controller.config.limits import NamespaceLimits
from controller.config.nodeipam import NodeIPAM
from runtime import config, tls
from runtime.config import Defaulted, Inert, Section
from runtime.features import GATES, FeatureGates
from runtime.quota import check_limits
from runtime.settings import DaemonConfig, check_address, check_server, notes

DEFAULT_PATH = "/etc/antrea/antrea-controller.conf"


class ClientConnection(Section):
    kubeconfig: str = ""
    """The path of a kubeconfig file. If empty, the Pod's ServiceAccount is used."""
    qps: Inert[float] = 50.0
    """The requests per second that upstream Antrea's client may send."""
    burst: Inert[int] = 100
    """The requests that upstream Antrea's client may send in a burst."""
    accept_content_types: Inert[str] = ""
    """The media types that upstream Antrea's client accepts."""
    content_type: Inert[str] = ""
    """The media type that upstream Antrea's client sends."""


class Multicluster(Section):
    enable_stretched_network_policy: bool = False
    """Let rules with `scope: ClusterSet` select the Pods of other member clusters."""
    namespace: str = ""
    """The Namespace of the member's antrea-mc-controller. If empty, the controller's own Namespace."""


class ControllerConfig(DaemonConfig):
    """The contents of antrea-controller.conf. The last group of keys is specific to antrea-py."""

    client_connection: ClientConnection = msgspec.field(default_factory=ClientConnection)
    """The connection to the Kubernetes API."""
    api_port: Defaulted[int] = 10349
    """The TCP port of the controller's API, which serves kube-apiserver, agents, antctl and metrics."""
    self_signed_cert: bool | None = True
    """Generate the API's certificate and store it in the Secret `antrea-controller-tls`. With `false`,
    [you provide that Secret](docs/get-started/install.md#certificates)."""
    tls_cipher_suites: str = ""
    """The API's TLS 1.2 cipher suites, separated by commas, such as
    `TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256`. If empty, the TLS library's defaults. TLS 1.3 suites are not
    configurable."""
    tls_min_version: str = ""
    """The minimum TLS version: `VersionTLS12` or `VersionTLS13`. An empty value or an older version means TLS
    1.2."""
    client_ca_file: str = msgspec.field(name="clientCAFile", default="")
    """The path of the CA bundle that verifies client certificates. If empty, the cluster's client CA."""
    node_ipam: NodeIPAM = msgspec.field(name="nodeIPAM", default_factory=NodeIPAM)
    """Settings for the allocation of [Pod CIDRs to Nodes](docs/tasks/node-ipam.md)."""
    ipsec_csr_signer: IPsecCSRSigner = msgspec.field(name="ipsecCSRSigner", default_factory=IPsecCSRSigner)
    """The signer of the Nodes' [IPsec](docs/tasks/encryption.md) certificates, which requires the
    `IPsecCertAuth` feature gate."""
    multicluster: Multicluster = msgspec.field(default_factory=Multicluster)
    """Settings for [multi-cluster policies](docs/tasks/multicluster-policies.md), which require the
    `Multicluster` feature gate."""
    legacy_crd_mirroring: Inert[bool] = msgspec.field(name="legacyCRDMirroring", default=False)
    """In Antrea 1.x, this key mirrored the custom resources of older API groups."""

    api_address: str = ""
    """The IP address on which the API listens. If empty, all IPv4 and IPv6 addresses."""
    run_dir: str = "/var/run/antrea"
    """The directory in which the controller writes its certificates and the token for antctl in its Pod."""
    namespace_limits: NamespaceLimits = msgspec.field(default_factory=NamespaceLimits)
    """How much one Namespace may create. Each value is at least 1.
    [Limits](docs/reference/limits.md#limits-in-the-controller) describes how entries are counted, and what
    happens past each limit."""
    max_connections: int = 30_000
    """The maximum number of connections to one replica's API. Each agent opens up to three."""
    max_connections_per_address: int = 7_500
    """The maximum number of connections from one IPv4 address or IPv6 /64. All requests through
    kube-apiserver share its address."""
    egress_aws: EgressAWS = msgspec.field(name="egressAWS", default_factory=EgressAWS)
    """Settings for [Egress IPs on AWS](docs/tasks/egress-aws.md)."""
    leader_election: LeaderElection = msgspec.field(default_factory=LeaderElection)
    """The election of a leader among [the controller's replicas](docs/operations/high-availability.md)."""
    wait_for_other_nodes: bool = True
    """Whether a [new Pod waits, or is held,](docs/operations/new-pods.md) until other Nodes know its address.
    If false, it can pass the rules that deny it as a peer until then."""
    remove_startup_taint: bool = False
    """Remove the [startup taint](docs/concepts/traffic-modes.md#keep-pods-off-a-new-node)
    `node.antrea.io/agent-not-ready` from each Node whose agent is in the CNI chain."""

    @property
    def self_signed(self) -> bool:
        return self.self_signed_cert is not False


class Environment(msgspec.Struct, frozen=True):
    """The controller's identity, from its Pod's environment variables."""

    namespace: str
    pod: str
    node: str
    service_account: str = "antrea-controller"

    @property
    def account(self) -> str:
        """The controller's Kubernetes user name."""
        return f"system:serviceaccount:{self.namespace}:{self.service_account}"

    @classmethod
    def read(cls) -> Environment:
        return cls(
            os.environ.get("POD_NAMESPACE", "") or "kube-system",
            os.environ.get("POD_NAME", ""),
            os.environ.get("NODE_NAME", ""),
            os.environ.get("SERVICEACCOUNT_NAME", "") or "antrea-controller",
        )


@dataclass(frozen=True, slots=True)
class Settings:
    """A validated configuration, with the notes to log at startup."""

    config: ControllerConfig
    gates: FeatureGates
    notes: tuple[str, ...]
    source: str
    minimum_tls: ssl.TLSVersion | None = None
    cipher_suites: tuple[str, ...] = ()

    @property
    def stretches_policies(self) -> bool:
        """Whether peers with ``scope: ClusterSet`` select label identities."""
        return self.gates.enabled("Multicluster") and self.config.multicluster.enable_stretched_network_policy

    @property
    def tls_key_type(self) -> tls.KeyType | None:
        return tls.required_key_type(self.cipher_suites)

    def apply_tls(self, context: ssl.SSLContext) -> None:
        tls.apply(context, self.minimum_tls, self.cipher_suites)


class GatedFeature(Protocol):
    """The attributes of a ``Feature`` that determine whether a feature gate has an effect."""

    gates: ClassVar[tuple[str, ...]]
    admission_gates: ClassVar[tuple[str, ...]]
    built: ClassVar[bool]


def load(
    path: str, features: Iterable[type[GatedFeature]] | None = None, *, strict: bool = False
) -> Settings:
    """Read and check the file; an empty path means the defaults. Raises ConfigurationError.

    ``strict``: unknown keys and feature gates are errors instead of warnings. Without ``features``, every
    gate counts as implemented.
    """
    if not path:
        return Settings(ControllerConfig(), FeatureGates("C"), (), "the defaults")
    loaded = config.load(path, ControllerConfig, strict=strict)
    settings = check(loaded, path, features, strict=strict)
    settings.config.egress_aws.check_installed(path)
    return settings


def parse(text: str, source: str) -> Settings:
    """Validate the text of a file as the controller does, on any machine. Raises ConfigurationError.

    Unknown keys and feature gates are reported in ``notes``.
    """
    loaded = config.parse(text, ControllerConfig, source, strict=False)
    return check(loaded, source, strict=False)


def check(
    loaded: config.Loaded[ControllerConfig],
    source: str,
    features: Iterable[type[GatedFeature]] | None = None,
    *,
    strict: bool = True,
) -> Settings:
    """Validate a decoded file; see `load` for the arguments. Raises ConfigurationError."""
    implemented, admitting = (set(GATES), set[str]()) if features is None else effective(features)
    value = loaded.value
    config.check(1 <= value.api_port <= 65535, "apiPort", source, value.api_port, "a port is 1 to 65535")
    for key, count in (
        ("maxConnections", value.max_connections),
        ("maxConnectionsPerAddress", value.max_connections_per_address),
    ):
        config.check(count >= 1, key, source, count, "without connections no client is served")
    check_limits(value.namespace_limits, source)
    check_server(value.kube_api_server_override, "kubeAPIServerOverride", source)
    if value.api_address:
        check_address(value.api_address, "apiAddress", source)
    gates = FeatureGates("C", value.feature_gates, source, strict=strict)
    if gates.enabled("NodeIPAM"):
        value.node_ipam.check(source)
    value.egress_aws.check(gates, source)
    value.leader_election.check(source)
    return Settings(
        value,
        gates,
        (
            *notes(loaded, gates, implemented | admitting, source, "antrea-controller"),
            *_only_admitted(gates, admitting, source),
        ),
        source,
        tls.minimum_version(value.tls_min_version, source),
        tuple(tls.cipher_suites(value.tls_cipher_suites, source)),
    )


def effective(features: Iterable[type[GatedFeature]]) -> tuple[set[str], set[str]]:
    """Return the controller's implemented feature gates, and those that affect only admission."""
    implemented, admitting = set[str](), set[str]()
    for feature in features:
        (implemented if feature.built else admitting).update(feature.gates)
        admitting.update(feature.admission_gates)
    own = {name for name, gate in GATES.items() if "C" in gate.components}
    return implemented & own, admitting & own


def _only_admitted(gates: FeatureGates, admitting: set[str], source: str) -> list[str]:
    """Return a warning about enabled feature gates that affect only admission."""
    named = [name for name in gates.without_effect(()) if name in admitting and gates.enabled(name)]
    if not named:
        return []
    return [
        f"{source} sets feature gates of which antrea-controller only admits the objects so far, and does "
        f"nothing else with them: {', '.join(named)}."
    ]
