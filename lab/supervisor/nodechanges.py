"""Give a running node another address, or another Node object. Its agent is not restarted."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from typing import TYPE_CHECKING, Any

from client.errors import ApiError, ConnectionFailed
from client.resources import NODES
from lab.addressing import SPARE_HOSTS, SPARE_POD_SUBNETS, NodeAddresses, pod_cidrs, routers
from lab.errors import LabError
from lab.nodes import topology
from lab.supervisor import multicluster, plan
from lab.supervisor.control import Handler, Progress, text

if TYPE_CHECKING:
    from lab.supervisor.lab import RunningLab

REPORT_TIMEOUT = 90.0  # seconds for a kubelet to start and update its Node on a busy machine


class NodeChanges:
    """The control socket's change-address and reregister handlers."""

    def __init__(self, lab: RunningLab) -> None:
        self._lab = lab
        # Like DHCP servers and kube-controller-manager, reuse a released value as late as possible.
        self._hosts = itertools.cycle(SPARE_HOSTS)
        self._pod_subnets = itertools.cycle(SPARE_POD_SUBNETS)

    def handlers(self) -> dict[str, Handler]:
        return {"change-address": self._on_change_address, "reregister": self._on_reregister}

    async def _on_change_address(self, request: dict[str, Any], progress: Progress) -> tuple[str, ...]:
        lab = self._lab
        async with lab.changing_nodes:
            name = self._running_node(request)
            old = lab.addresses[name]
            if request.get("address") is None:
                new = self._with_free_address(old)
            else:
                new = self._with_address(old, text(request, "address"))
            async with self._kubelet_stopped(name):
                namespace = lab.directory.node_netns(name)
                await topology.remove_underlay_addresses(namespace, old, lab.facts.underlay_datapath)
                lab.set_addresses(name, new)
                await lab.connect_underlay(name)
            await self._wait_reported(name)
        lab.say(f"{name}: has the address {', '.join(new.underlay)}", progress)
        return new.underlay

    async def _on_reregister(self, request: dict[str, Any], progress: Progress) -> list[str]:
        lab = self._lab
        async with lab.changing_nodes:
            name = self._running_node(request)
            old = lab.addresses[name]
            # The addresses of a primary CNI plugin do not depend on the Node object.
            keep = request.get("keep_pod_cidr") or lab.facts.traffic_mode == "networkPolicyOnly"
            new = old if keep else replace(old, pod_cidrs=self._free_pod_cidrs())
            async with self._kubelet_stopped(name):
                await lab.delete_node_object(name)
                if not request.get("keep_pods"):
                    await lab.delete_pods(name)
                await topology.remove_pod_routes(lab.directory.control_netns, old)
                lab.set_addresses(name, new)
                await lab.connect_underlay(name)
            cidrs = await self._wait_reported(name)
            if lab.facts.clusterset:
                await multicluster.set_gateway_candidate(lab.client, name, True)
        lab.say(f"{name}: is registered again, with the Pod CIDR {', '.join(cidrs)}", progress)
        return cidrs

    def _running_node(self, request: dict[str, Any]) -> str:
        name = self._lab.require_node(text(request, "name"))
        if self._lab.child(f"{name}/kubelet").state == "stopped":
            raise LabError(f"the kubelet of {name} is stopped; `antrea-lab node power-on {name}` starts it")
        return name

    def _is_free(self, candidate: NodeAddresses) -> bool:
        lab, facts = self._lab, self._lab.facts
        used = list(routers(candidate.subnet, facts.family, facts.subnets, facts.cluster))
        for each in (*lab.addresses.values(), *(machine.addresses for machine in lab.machines)):
            used += each.underlay_prefixed
        return set(map(ip_interface, used)).isdisjoint(map(ip_interface, candidate.underlay_prefixed))

    def _with_free_address(self, old: NodeAddresses) -> NodeAddresses:
        for host in itertools.islice(self._hosts, len(SPARE_HOSTS)):
            if self._is_free(new := old.with_host(host)):
                return new
        raise LabError("all of the lab's spare addresses are in use; name an address")

    def _with_address(self, old: NodeAddresses, address: str) -> NodeAddresses:
        subnets = [ip_interface(each).network for each in old.underlay_prefixed]
        try:
            ip = ip_address(address)
            (subnet,) = (each for each in subnets if ip in each)
            new = old.with_host(int(ip) - int(subnet.network_address))
        except ValueError:
            choices = " or ".join(map(str, subnets))
            raise LabError(f"the node cannot have {address!r}; name a host address in {choices}") from None
        if not self._is_free(new):
            raise LabError(f"the address {address} is in use; name another, or none for a free one")
        return new

    def _free_pod_cidrs(self) -> tuple[str, ...]:
        facts, used = self._lab.facts, {each.pod_cidrs for each in self._lab.addresses.values()}
        for number in itertools.islice(self._pod_subnets, len(SPARE_POD_SUBNETS)):
            if (cidrs := pod_cidrs(number, facts.family, facts.cluster)) not in used:
                return cidrs
        raise LabError("all of the lab's spare Pod CIDRs are in use; add --keep-pod-cidr")

    @asynccontextmanager
    async def _kubelet_stopped(self, name: str) -> AsyncIterator[None]:
        """Stop the kubelet, and start it with the node's latest addresses. Its Pods keep running."""
        lab, kubelet = self._lab, self._lab.child(f"{name}/kubelet")
        await kubelet.stop()
        try:
            yield
            plan.kubelet(lab.directory, lab.facts, lab.directory.node(name), lab.addresses[name])
        finally:
            kubelet.start()

    async def _wait_reported(self, name: str) -> list[str]:
        """Wait until the Node object has the node's addresses, and return its Pod CIDRs."""
        lab, deadline = self._lab, time.monotonic() + REPORT_TIMEOUT
        while time.monotonic() < deadline:
            with suppress(ApiError, ConnectionFailed, KeyError):
                node = (await lab.client.request("GET", NODES.path(name))).json()
                reported = {each["address"] for each in node["status"]["addresses"]}
                if reported.issuperset(lab.addresses[name].underlay):
                    return list(node["spec"]["podCIDRs"])
            await asyncio.sleep(0.1)
        raise LabError(
            f"the Node {name} lacks its address or Pod CIDR after {REPORT_TIMEOUT:g} s; "
            f"see `antrea-lab logs {name}/kubelet`"
        )
