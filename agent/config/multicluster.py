"""Section ``multicluster`` of antrea-agent.conf."""

from __future__ import annotations

from msgspec import field

from agent.config.section import FeatureSection
from agent.config.wireguard import WireGuard
from agent.net.model import TrafficMode
from apis.multicluster.names import is_dns_label
from runtime import periods
from runtime.config import Defaulted, check
from runtime.features import FeatureGates

WIREGUARD_PORT = 51821


class GatewayWireGuard(WireGuard):
    port: Defaulted[int] = WIREGUARD_PORT
    """The UDP port of WireGuard between gateways. It must be the same in all member clusters."""


class Multicluster(FeatureSection):
    enable: bool = False
    """The Antrea 1.x name of `multicluster.enableGateway`."""
    enable_gateway: bool = False
    """Forward traffic to other member clusters through gateway Nodes. Requires `antreaProxy.enable`, and
    `none` for the top-level `trafficEncryptionMode`."""
    namespace: str = ""
    """The Namespace of the member's antrea-mc-controller. If empty, the same as `antreaNamespace`."""
    enable_stretched_network_policy: bool = False
    """Enforce rules with [`scope: ClusterSet`](docs/tasks/multicluster-policies.md). Requires
    `enableGateway`."""
    enable_pod_to_pod_connectivity: bool = False
    """Route other members' Pod ranges on the translated path too. The direct path always routes them."""
    traffic_encryption_mode: Defaulted[str] = "none"
    """Encryption between gateways: `none` or `wireGuard`, the same in all members. `wireGuard` requires the
    kernel datapath and a `tunnelType` other than `stt`."""
    wire_guard: GatewayWireGuard = field(default_factory=GatewayWireGuard)
    """Settings for `multicluster.trafficEncryptionMode: wireGuard`."""
    gateway_failure_timeout: str = periods.GATEWAY.default
    """How long a gateway may be silent before traffic moves to the other gateways, from `450ms` to `60s`. It
    is rounded to the nearest 150 ms. See [failure detection](docs/operations/failure-detection.md)."""

    @property
    def failure_seconds(self) -> float:
        """How long a gateway may be silent before this Node sends traffic through the other gateways."""
        return periods.GATEWAY.seconds(self.gateway_failure_timeout)

    @property
    def has_gateway(self) -> bool:
        return self.enable_gateway or self.enable

    def is_enabled(self, gates: FeatureGates) -> bool:
        """Return whether this Node forwards traffic to other clusters."""
        return self.has_gateway and gates.enabled("Multicluster")

    def stretches_policies(self, gates: FeatureGates) -> bool:
        """Return whether packets carry label identities, for rules with ``scope: ClusterSet``."""
        return self.enable_stretched_network_policy and self.is_enabled(gates)

    @property
    def encrypted(self) -> bool:
        return self.traffic_encryption_mode.lower() == "wireguard"

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        periods.GATEWAY.check(self.gateway_failure_timeout, source)
        if not gates.enabled("Multicluster"):
            return
        if not self.is_enabled(gates):
            key, remedy = "multicluster.enableStretchedNetworkPolicy", "set multicluster.enableGateway too"
            check(not self.enable_stretched_network_policy, key, source, "true", remedy)
            return
        encryption, port = self.traffic_encryption_mode, self.wire_guard.port
        valid = encryption.lower() in ("", "none", "wireguard")
        check(valid, "multicluster.trafficEncryptionMode", source, encryption, "write wireGuard or none")
        check(0 <= port <= 65535, "multicluster.wireGuard.port", source, port, "a port is 1 to 65535")
        valid = not self.namespace or is_dns_label(self.namespace)
        check(valid, "multicluster.namespace", source, self.namespace, "write the name of a Namespace")
