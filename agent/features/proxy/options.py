"""AntreaProxy's options, from the ``antreaProxy`` section of antrea-agent.conf and the feature gates."""

from __future__ import annotations

import msgspec

from agent.config import Settings
from agent.core.services.objects import Service
from agent.net.model import NodeConfig


class Options(msgspec.Struct, frozen=True):
    versions: tuple[int, ...] = (4,)  # the IP families of the node's pods
    proxy_all: bool = False  # also handle NodePorts and external IPs, replacing kube-proxy
    load_balancer_ips: bool = True  # proxyLoadBalancerIPs
    skip: frozenset[str] = frozenset()  # skipServices: namespace/name, or the ClusterIP
    proxy_name: str = ""  # serviceProxyName
    dsr: bool = False  # whether load balancers may work in that mode (gate LoadBalancerModeDSR, encap)
    dsr_by_default: bool = False  # defaultLoadBalancerMode
    same_node: bool = False  # whether hints for nodes count (gate PreferSameTrafficDistribution)

    @classmethod
    def of(cls, settings: Settings, node: NodeConfig) -> Options:
        proxy = settings.config.antrea_proxy
        return cls(
            versions=tuple(ip.version for ip in node.gateway_ips),
            proxy_all=node.proxy_all,
            load_balancer_ips=proxy.proxy_load_balancer_ips is not False,
            skip=frozenset(proxy.skip_services),
            proxy_name=proxy.service_proxy_name,
            dsr=node.dsr,
            dsr_by_default=proxy.default_load_balancer_mode == "dsr",
            same_node=settings.gates.enabled("PreferSameTrafficDistribution"),
        )

    def handles(self, service: Service) -> bool:
        """Whether this proxy is the one that balances the Service, and there is something to balance."""
        if service.headless or service.type == "ExternalName" or not service.cluster_ips:
            return False
        if service.proxy != (self.proxy_name or None):
            return False
        return not self.skip or self.skip.isdisjoint(
            (f"{service.namespace}/{service.name}", str(service.cluster_ips[0]))
        )

    def direct_return(self, service: Service) -> bool:
        """Return whether the Service uses direct server return (DSR), which applies only to IPv4."""
        return self.dsr and {"nat": False, "dsr": True}.get(service.mode, self.dsr_by_default)

    def mode_problem(self, service: Service) -> str | None:
        """Return why an address of the Service uses NAT although it should use direct server return."""
        if service.mode == "dsr" and not self.dsr:
            return (
                "it uses NAT, because direct server return needs the feature gate LoadBalancerModeDSR and "
                "trafficEncapMode encap; set both, or remove its load-balancer-mode annotation"
            )
        external = (*service.external_ips, *service.virtual_ips)
        if self.direct_return(service) and any(ip.version == 6 for ip in external):
            return (
                "its IPv6 addresses use NAT, because direct server return supports only IPv4; "
                "to keep the clients' addresses, set externalTrafficPolicy to Local"
            )
        return None

    def health_port(self, service: Service) -> int:
        """Return the Service's healthCheckNodePort if this proxy should serve it, otherwise 0."""
        local = service.type == "LoadBalancer" and service.external_local
        return service.health_check_port if self.proxy_all and local else 0
