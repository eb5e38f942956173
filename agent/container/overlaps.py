"""Find the host's networks that overlap the cluster's Pod or Service ranges."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import ip_network

from agent.container.links import address_of, ip, kind_of
from agent.net.model import IPNetwork


def find_overlaps(
    pods: Collection[IPNetwork], services: Collection[IPNetwork], ignored: Collection[str]
) -> Iterator[str]:
    """Describe each overlap. ``ignored`` are the Pod network's devices. Raises OSError or SubprocessError."""
    for link in ip("-details", "address"):
        if link["ifname"] in ignored:
            continue
        for each in link["addr_info"]:
            address = address_of(each)
            networks = [ip_network(part, strict=False) for part in address.split(" peer ")]
            ranges = {"Pod": pods, "Service": services}
            if networks[-1].num_addresses == 1:
                del ranges["Service"]  # kube-proxy's IPVS mode and NodeLocal DNSCache assign ClusterIPs
                if kind_of(link) == "veth":  # the CNI plugin ptp assigns the gateway to each Pod's veth
                    continue
            for kind, cidrs in ranges.items():
                if found := [cidr for cidr in cidrs if any(map(cidr.overlaps, networks))]:
                    yield f"the {kind} range {found[0]} overlaps {address} of the device {link['ifname']}"
