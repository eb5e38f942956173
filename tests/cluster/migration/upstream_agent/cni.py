"""Serve the CNI plugin's requests, and record each Pod in OVSDB and host-local's files as upstream does."""

from __future__ import annotations

import json
import logging
import os
import socket
from collections.abc import Callable
from ipaddress import IPv4Address, ip_address, ip_network
from typing import Any

import grpc

from agent.core.cni import v1beta1_pb2 as protocol
from agent.core.cni.naming import host_interface_name

from . import host
from .api import API, CRD, ERRORS, Object
from .host import Node, run, vsctl

SOCKET = "/var/run/antrea/cni.sock"


class Server:
    """``changed`` must install the flows of the Pods in OVSDB before it returns."""

    def __init__(self, api: API, node: Node, use_pools: bool, changed: Callable[[], None]) -> None:
        self._api, self._node, self._use_pools, self._changed = api, node, use_pools, changed
        self._server = grpc.aio.server()

    async def start(self) -> None:
        links = {name for _, name in socket.if_nameindex()}
        for pod in host.pods():
            if pod.port not in links:  # deleted while no agent ran
                self._remove(pod.ids["container-id"])
        handlers = {"CmdAdd": self._handler(self._add), "CmdDel": self._handler(self._delete)}
        service = protocol.DESCRIPTOR.services_by_name["Cni"].full_name
        self._server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, handlers)])
        self._server.add_insecure_port(f"unix:{SOCKET}")
        await self._server.start()

    def _handler(self, command: Callable[[Any], Any]) -> Any:
        async def handle(request: Any, _: object) -> Any:
            try:
                result = await command(request.cni_args)
                self._changed()
            except ERRORS as error:
                logging.exception("Failed to serve a CNI request")
                problem = protocol.Error(code=protocol.TRY_AGAIN_LATER, message=str(error))
                return protocol.CniCmdResponse(error=problem)
            return protocol.CniCmdResponse(cni_result=json.dumps(result).encode() if result else b"")

        return grpc.unary_unary_rpc_method_handler(
            handle, protocol.CniCmdRequest.FromString, protocol.CniCmdResponse.SerializeToString
        )

    def _host_local(self, command: str, container: str) -> str:
        ranges = [[{"subnet": str(self._node.cidr), "gateway": self._node.gateway}]]
        config = {"cniVersion": "0.3.0", "name": "antrea", "ipam": {"type": "host-local", "ranges": ranges}}
        variables = {
            "COMMAND": command,
            "CONTAINERID": container,
            "IFNAME": "eth0",
            "NETNS": "-",
            "PATH": "-",
        }
        environment = {f"CNI_{name}": value for name, value in variables.items()}
        return run("/usr/lib/cni/host-local", input=json.dumps(config), env=environment)

    async def _add(self, request: Any) -> Object:
        container, netns = request.container_id, f"/host{request.netns}"
        name, namespace = _pod(request)
        if pool := await self._pool(namespace):
            owner = {"name": name, "namespace": namespace, "containerID": container}
            subnet = pool["spec"]["subnetInfo"]
            address = f"{await self._allocate(pool, owner)}/{subnet['prefixLength']}"
            gateway, vlan = subnet["gateway"], subnet.get("vlan")
        else:
            address = json.loads(self._host_local("ADD", container))["ips"][0]["address"]
            gateway, vlan = self._node.gateway, None

        port, mac = host_interface_name(name, container), (b"\x02" + os.urandom(5)).hex(":")
        inside = f"nsenter --net={netns}"
        peer = f"peer eth0 address {mac} mtu {host.MTU} netns {netns}"
        run(f"ip link add {port} mtu {host.MTU} type veth {peer}")
        # The host would otherwise answer the Pod's ARP requests, and route its packets past OVS.
        host.sysctl(f"conf/{port}/arp_ignore", 8)
        host.sysctl(f"conf/{port}/rp_filter", 1)
        run(f"ip link set {port} up")
        run(f"{inside} ethtool -K eth0 tx off")
        commands = f"address add {address} dev eth0\nlink set eth0 up\nroute add default via {gateway}\n"
        run(f"{inside} ip -batch -", input=commands)
        ids = {
            "antrea-type": "container",
            "attached-mac": mac,
            "container-id": container,
            "ip-address": address.partition("/")[0],
            "net-ns": netns,
            "pod-name": name,
            "pod-namespace": namespace,
        }
        columns = [f'external_ids:{key}="{value}"' for key, value in ids.items()]
        vsctl(f"add-port {host.BRIDGE} {port}", *columns, *([f"tag={vlan}"] if vlan else []))
        return {
            "cniVersion": "0.3.0",
            "interfaces": [{"name": port}, {"name": "eth0", "mac": mac, "sandbox": request.netns}],
            "ips": [{"version": "4", "interface": 1, "address": address, "gateway": gateway}],
            "routes": [{"dst": "0.0.0.0/0", "gw": gateway}],
        }

    async def _delete(self, request: Any) -> None:
        self._remove(request.container_id)
        if pool := await self._pool(_pod(request)[1]):
            used = pool.get("status", {}).get("ipAddresses") or []
            kept = [e for e in used if e["owner"].get("pod", {}).get("containerID") != request.container_id]
            if kept != used:
                await self._record(pool, kept)

    def _remove(self, container: str) -> None:
        for pod in host.pods():
            if pod.ids["container-id"] == container:
                vsctl(f"del-port {pod.port}")
                run(f"ip link delete {pod.port}", check=False)
        self._host_local("DEL", container)

    async def _pool(self, namespace: str) -> Object | None:
        if not self._use_pools:
            return None
        metadata = (await self._api.get(f"/api/v1/namespaces/{namespace}"))["metadata"]
        name = metadata.get("annotations", {}).get("ipam.antrea.io/ippools")
        return await self._api.get(f"{CRD}/ippools/{name}") if name else None

    async def _allocate(self, pool: Object, owner: Object) -> str:
        """Allocate from the pool's first range. After a conflict, kubelet repeats the request."""
        first = pool["spec"]["ipRanges"][0]
        start = ip_network(first["cidr"])[1] if "cidr" in first else ip_address(first["start"])
        used = pool.get("status", {}).get("ipAddresses") or []
        taken = {pool["spec"]["subnetInfo"]["gateway"], *(entry["ipAddress"] for entry in used)}
        address = IPv4Address(start)
        while str(address) in taken:
            address += 1
        entry = {"ipAddress": str(address), "phase": "Allocated", "owner": {"pod": owner}}
        await self._record(pool, [*used, entry])
        return str(address)

    async def _record(self, pool: Object, entries: list[Object]) -> None:
        pool.setdefault("status", {})["ipAddresses"] = entries
        await self._api.update(f"{CRD}/ippools/{pool['metadata']['name']}/status", pool)


def _pod(request: Any) -> tuple[str, str]:
    arguments = dict(pair.split("=", 1) for pair in request.args.split(";"))
    return arguments["K8S_POD_NAME"], arguments["K8S_POD_NAMESPACE"]
