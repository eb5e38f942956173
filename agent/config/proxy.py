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
    """Load-balance Service traffic from Pods in Open vSwitch. With `false`, kube-proxy handles all Services,
    and policies that refer to Services are reported as failed."""
    proxy_all: bool = False
    """Also handle Service traffic from Nodes and external clients, including NodePorts, so that the cluster
    needs no kube-proxy. Without kube-proxy, also set `kubeAPIServerOverride`."""
    node_port_addresses: list[str] = []
    """With `proxyAll`, serve NodePorts only on the Node's addresses within these CIDRs. If empty, on all of
    them."""
    skip_services: list[str] = []
    """Services to leave to kube-proxy, each as `NAMESPACE/NAME` or a ClusterIP."""
    proxy_load_balancer_ips: bool | None = field(name="proxyLoadBalancerIPs", default=True)
    """Handle traffic to the addresses of LoadBalancer Services within the cluster. With `false`, Pods send it
    to the external load balancer."""
    service_proxy_name: str = ""
    """Handle only Services whose label `service.kubernetes.io/service-proxy-name` has this value. If empty,
    only Services without the label."""
    default_load_balancer_mode: Defaulted[str] = "nat"
    """`nat`, or `dsr` (direct server return), in which the endpoint's Node replies directly to external
    clients. `dsr` requires IPv4, the `encap` mode and the `LoadBalancerModeDSR` feature gate. The annotation
    `service.antrea.io/load-balancer-mode` overrides this key for one Service. If a Service cannot use `dsr`,
    the agent uses `nat` and logs a warning."""
    disable_service_health_check_server: bool = False
    """With `proxyAll`, do not serve the health checks of load balancers, either on
    `serviceHealthCheckServerBindAddress` or on a Service's `healthCheckNodePort`."""
    service_health_check_server_bind_address: Defaulted[str] = "0.0.0.0:10256"
    """With `proxyAll`, the `IP:PORT` at which load balancers check the Node's health. The default is the same
    as kube-proxy's."""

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
