"""Read a cluster's Pod ranges, Service ranges and API server addresses. Functions raise CommandError."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import IPv4Network, IPv6Network, collapse_addresses, ip_address, ip_network
from typing import TYPE_CHECKING

import yaml

from antctl.api.lookup import url_of
from antctl.api.session import status_message
from antctl.kube.client import CORE, NAMESPACE, REQUEST_TIMEOUT, Kube, Object, name_of
from client.resources import ENDPOINT_SLICES, SERVICE_CIDRS, SERVICES

if TYPE_CHECKING:
    from antctl.install.settings import Settings

OVERLAP_REMEDY = (
    "Traffic for that network could go to Pods instead. Give the network or the cluster another range "
    "(docs/get-started/install.md#address-ranges)."
)


class Ranges:
    """The ranges that agents with these settings would route. In chained mode, they route no Pod CIDR."""

    def __init__(self, kube: Kube, settings: Settings) -> None:
        self._kube, self._nodes = kube, kube.linux_nodes()
        self.pods: dict[str, str] = {}  # each CIDR's description
        if not settings.chained:
            self.pods = {cidr: f"the Pod range {cidr}" for cidr in _cluster_cidrs(kube, settings)} | {
                cidr: f"the Pod CIDR {cidr} of {name_of(node)}"
                for node in self._nodes
                for cidr in node["spec"].get("podCIDRs", ())
            }
        listed = [cidr for each in kube.items(SERVICE_CIDRS.path()) for cidr in each["spec"]["cidrs"]]
        self.services = {
            cidr: f"the Service range {cidr}" for cidr in listed or probe_service_range(kube, NAMESPACE)
        }

    def overlaps(self) -> list[str]:
        """Describe each range that contains the address of a Node or of an API server."""
        ranges = {ip_network(cidr, strict=False): text for cidr, text in (self.services | self.pods).items()}
        lengths = sorted({(each.version, each.prefixlen) for each in ranges})
        found: dict[str, str] = {}
        for text, owner in self._host_addresses():
            with suppress(ValueError):  # an EndpointSlice can have domain names
                address = ip_address(text)
                for version, length in lengths:
                    if version == address.version and (
                        name := ranges.get(ip_network((address, length), strict=False))
                    ):
                        found.setdefault(name, f"{name} contains the address {address} of {owner}")
        return list(found.values())

    def _host_addresses(self) -> Iterator[tuple[str, str]]:
        """Some cloud providers list all devices' addresses, also a Pod gateway's, after the primary ones."""
        for node in self._nodes:
            listed = reversed(node.get("status", {}).get("addresses") or ())
            primary = {(each["type"], ":" in each["address"]): each["address"] for each in listed}
            yield from ((ip, name_of(node)) for (kind, _), ip in primary.items() if kind.endswith("IP"))
        yield from ((ip, "the Kubernetes API") for ip, _ in _api_endpoints(self._kube))


def _cluster_cidrs(kube: Kube, settings: Settings) -> list[str]:
    """Return the ranges from which new Nodes get their Pod CIDRs, if the cluster publishes them."""
    if settings.allocates_pod_cidrs:
        return list(settings.get("nodeIPAM.clusterCIDRs", "controller") or ())
    with suppress(LookupError, TypeError, ValueError, AttributeError, yaml.YAMLError):
        configuration = yaml.safe_load(
            kube.get(f"{CORE}/configmaps/kubeadm-config")["data"]["ClusterConfiguration"]
        )
        return collapse(each.strip() for each in configuration["networking"]["podSubnet"].split(","))
    return []


def collapse(cidrs: Iterable[str]) -> list[str]:
    """Return the CIDRs with adjacent ones joined."""
    networks = [ip_network(cidr, strict=False) for cidr in cidrs]
    ipv4 = collapse_addresses(each for each in networks if isinstance(each, IPv4Network))
    ipv6 = collapse_addresses(each for each in networks if isinstance(each, IPv6Network))
    return [*map(str, ipv4), *map(str, ipv6)]


def probe_service_range(kube: Kube, namespace: str) -> list[str]:
    """Return the IPv4 Service range from the error for an address outside of it, or nothing.

    Kubernetes has no ServiceCIDR objects before 1.33.
    """
    spec = {"clusterIP": "0.0.0.0", "ipFamilies": ["IPv4"], "ports": [{"port": 1}]}
    response = kube.session.request(
        SERVICES.path(namespace=namespace),
        {"dryRun": "All"},
        method="POST",
        body={"metadata": {"name": "antctl-service-range"}, "spec": spec},
        silence=REQUEST_TIMEOUT,
    )
    return re.findall(r"valid IPs is ([\d.]+/\d+)", status_message(response))


def api_server_urls(kube: Kube) -> list[str]:
    """Return the URLs at which Nodes can reach the API without a Service.

    The one that kubeadm gives to joining Nodes comes first. The user's kubeconfig may name a local port.
    """
    urls = [url_of(ip, port) for ip, port in _api_endpoints(kube)]
    with suppress(LookupError, TypeError, ValueError, yaml.YAMLError):
        published = kube.get("/api/v1/namespaces/kube-public/configmaps/cluster-info")["data"]["kubeconfig"]
        urls.insert(0, str(yaml.safe_load(published)["clusters"][0]["cluster"]["server"]))
    return list(dict.fromkeys(urls))


def _api_endpoints(kube: Kube) -> list[tuple[str, int]]:
    found: Object = kube.get(ENDPOINT_SLICES.path("kubernetes", "default"))
    ports = [each["port"] for each in found.get("ports") or ()]
    return [(each["addresses"][0], port) for each in found.get("endpoints") or () for port in ports[:1]]
