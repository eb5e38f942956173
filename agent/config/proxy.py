"""Section ``antreaProxy`` of antrea-agent.conf."""

from __future__ import annotations

from ipaddress import ip_address

from msgspec import field

from agent.config.section import FeatureSection, is_cidr
from agent.net.model import TrafficMode
from runtime.config import Defaulted, check
from runtime.features import FeatureGates

LOAD_BALANCER_MODES = ("nat", "dsr")


class AntreaProxy(FeatureSection):
    enable: bool | None = True
    proxy_all: bool = False
    node_port_addresses: list[str] = []
    skip_services: list[str] = []
    proxy_load_balancer_ips: bool | None = field(name="proxyLoadBalancerIPs", default=True)
    service_proxy_name: str = ""
    default_load_balancer_mode: Defaulted[str] = "nat"
    disable_service_health_check_server: bool = False
    service_health_check_server_bind_address: Defaulted[str] = "0.0.0.0:10256"  # kube-proxy's

    def balances(self, gates: FeatureGates) -> bool:
        """Whether Services are balanced by this agent."""
        return gates.enabled("AntreaProxy") and self.enable is not False

    def check(self, source: str, gates: FeatureGates, mode: TrafficMode) -> None:
        self.default_load_balancer_mode = self.default_load_balancer_mode.lower()
        way, key = self.default_load_balancer_mode, "antreaProxy.defaultLoadBalancerMode"
        check(way in LOAD_BALANCER_MODES, key, source, way, "write nat or dsr")
        if way == "dsr":
            gate = "LoadBalancerModeDSR"
            enabled, encap = gates.enabled(gate), mode is TrafficMode.ENCAP
            check(enabled, key, source, way, f"it needs the feature gate {gate}: enable that too")
            check(encap, key, source, way, "it needs trafficEncapMode encap; write nat")
        address = self.service_health_check_server_bind_address
        key = "antreaProxy.serviceHealthCheckServerBindAddress"
        try:
            bind_address(address)
        except ValueError:
            check(False, key, source, address, "write an IP address and a port, as 0.0.0.0:10256")
        for text in self.node_port_addresses:
            check(
                is_cidr(text), "antreaProxy.nodePortAddresses", source, text, "write CIDRs, as 192.0.2.0/24"
            )


def bind_address(text: str) -> tuple[str, int]:
    """Parse serviceHealthCheckServerBindAddress into IP and port. Raises ValueError."""
    host, _, port = text.rpartition(":")
    ip = ip_address(host[1:-1] if host.startswith("[") else host)
    if not (port.isdecimal() and 0 < int(port) < 1 << 16):
        raise ValueError(f"{text!r} does not end in a port")
    return str(ip), int(port)
