"""The packet check of each feature in catalog.yaml, for one IP version. Checks run concurrently."""

from __future__ import annotations

import asyncio
import json
import secrets
import struct
from contextlib import ExitStack
from ipaddress import ip_address
from typing import Any

from agent.features.secondarynetwork.pods import NETWORK_STATUS
from client.resources import PACKET_CAPTURES, PODS, TRACEFLOWS, Resource
from lab import pods
from lab.addressing import OUTSIDE
from lab.clusterset import ClusterSet
from tests.combinations.scene import (
    INSPECTED,
    ISOLATED,
    LOCAL_CLUSTER_ONLY,
    OPEN,
    PORTS,
    TIMEOUT,
    UNUSED,
    Scene,
)
from tests.combinations.traffic import (
    DROPPED,
    PRIVATE,
    PUBLIC,
    REFUSED,
    RESET,
    TCP,
    UDP,
    check_path,
    expect,
    listening,
    request,
    route_mtu,
    wait,
)
from tests.e2e import latencylab
from tests.e2e.trafficlab import packet_socket, receiving
from tests.kernel.encrypted import SECRET
from tests.support.multicast import Host, delivers_once, new_group
from tests.support.patience import stretched
from tests.support.waiting import API_ERRORS


async def policies(scene: Scene, version: int) -> None:
    for server in scene.servers:
        await check_path(scene.client.netns, server.ip(version), server)
    await expect(DROPPED, scene.client.netns, scene.backend.ip(version), ISOLATED)


async def domain_names(scene: Scene, version: int) -> None:
    ip, kind = ip_address(OUTSIDE[version]), 1 if version == 4 else 28
    question = b"\x03www\x04test\0" + struct.pack("!HH", kind, 1)
    query = struct.pack("!4H4x", 1, 0x0100, 1, 0) + question
    record = struct.pack("!3HIH", 0xC00C, kind, 1, 600, len(ip.packed)) + ip.packed
    response = struct.pack("!4H4x", 1, 0x8180, 1, 1) + question + record

    def resolve_and_connect() -> tuple[bool, str]:
        resolved = "www" in request(scene.client.netns, str(ip), 53, query, UDP)
        return resolved, request(scene.client.netns, str(ip), 90, b"")

    dns = listening(scene.outside, str(ip), 53, UDP)
    with (
        receiving(dns, lambda _, peer: dns.sendto(response, peer)),
        listening(scene.outside, str(ip), 90, TCP),
    ):
        await expect("connected", scene.backend.netns, str(ip), 90, b"")
        await wait(resolve_and_connect, equals=(True, REFUSED), in_thread=True)


async def layer7(scene: Scene, version: int) -> None:
    """Between two selected Pods. ``check_path`` covers the other paths."""
    server = scene.servers[0]
    for answer, data in ((server.key, PUBLIC), (RESET, PRIVATE)):
        await expect(answer, scene.backend.netns, server.ip(version), INSPECTED, data)


async def node_policies(scene: Scene, version: int) -> None:
    for source in (scene.client.netns, scene.outside):
        await expect(REFUSED, source, scene.node_ip(2, version), 91)
        await expect(DROPPED, source, scene.node_ip(2, version), 90)


async def services(scene: Scene, version: int) -> None:
    ip = (await scene.service(f"web-{version}"))["clusterIP"]
    await check_path(scene.client.netns, ip, scene.backend)
    await expect(scene.backend.key, scene.backend.netns, ip, OPEN)


async def proxy_all(scene: Scene, version: int) -> None:
    spec = await scene.service(f"node-port-{version}")
    ports = {each["port"]: each["nodePort"] for each in spec["ports"]}
    for node in (1, 2):
        await expect(scene.backend.key, scene.client.netns, scene.node_ip(node, version), ports[OPEN])
        await check_path(scene.outside, scene.node_ip(node, version), scene.backend, ports)
    await check_path(str(scene.lab.node_netns("node-1")), spec["clusterIP"], scene.backend)


async def direct_return(scene: Scene, version: int) -> None:
    """The backend sees the client's address, although the request enters at another Node."""
    (ip,) = (await scene.service("direct"))["externalIPs"]
    await scene.configure_router(f"route replace {ip} via {scene.node_ip(1, version)}")
    server = listening(scene.backend.netns, scene.backend.ip(version), UNUSED, UDP)
    with receiving(server, lambda _, peer: server.sendto(peer[0].encode(), peer)):
        await expect(OUTSIDE[version], scene.outside, ip, UNUSED, b"hello", UDP)
    await check_path(scene.outside, ip, scene.backend)


async def load_balancer_ips(scene: Scene, version: int) -> None:
    for source in (scene.client.netns, scene.outside):
        await check_path(source, scene.variables(version)["load_balancer_ip"], scene.backend)


async def node_port_local(scene: Scene, version: int) -> None:
    async def published() -> dict[int, int] | None:
        entries = await _backend_annotation(scene, "nodeportlocal.antrea.io")
        ports = {each["podPort"]: each["nodePort"] for each in entries if each["ipFamily"] == f"IPv{version}"}
        return ports if ports.keys() == PORTS.keys() else None

    await check_path(scene.outside, scene.node_ip(2, version), scene.backend, await wait(published))


async def egress(scene: Scene, version: int) -> None:
    for pod in (scene.client, *scene.servers):
        if pod.labels["egress"] == str(version):
            await expect(scene.variables(version)["egress_ip"], pod.netns, OUTSIDE[version], 80)


async def bgp(scene: Scene, version: int) -> None:
    await check_path(scene.outside, scene.variables(version)["advertised_ip"], scene.backend)


async def multicast(scene: Scene, version: int) -> None:
    # The lab's router does not forward multicast to node-2's subnet.
    routed = scene.configuration.mode == "noEncap" and scene.lab.directory.facts().subnets > 1
    group, members = new_group(), scene.servers[::2] if routed else scene.servers
    with ExitStack() as stack:
        receivers = [stack.enter_context(Host.of(pod).join(group)) for pod in members]
        await asyncio.to_thread(delivers_once, Host.of(scene.client), *receivers)


async def mirroring(scene: Scene, version: int) -> None:
    service = (await scene.service(f"web-{version}"))["clusterIP"]
    with receiving(await wait(lambda: packet_socket(scene.lab, "mirror0"), ignoring=OSError)) as frames:
        for ip, port in ((scene.backend.ip(version), OPEN), (service, OPEN), (OUTSIDE[version], 80)):

            def is_copied(ip: str = ip, port: int = port) -> bool:
                marker = f"mirror me to {ip}.".encode()
                request(scene.client.netns, ip, port, marker)
                return any(marker in frame for frame in frames)

            await wait(is_copied, ip, in_thread=True)


async def secondary_networks(scene: Scene, version: int) -> None:
    async def addresses() -> list[str]:
        entries = await _backend_annotation(scene, NETWORK_STATUS)
        return [each["ips"][0] for each in entries if each["interface"] == f"net{version}"]

    await expect(scene.backend.key, scene.client.netns, (await wait(addresses))[0], OPEN)


async def traceflow(scene: Scene, version: int) -> None:
    header = {"ipHeader": {"protocol": 6}} if version == 4 else {"ipv6Header": {"nextHeader": 6}}
    spec = {
        "source": {"namespace": "default", "pod": scene.client.name},
        "destination": {"namespace": "default", "pod": scene.backend.name},
        "packet": {**header, "transportHeader": {"tcp": {"dstPort": OPEN, "flags": 2}}},
        "timeout": int(TIMEOUT),
    }
    await expect(scene.backend.key, scene.client.netns, scene.backend.ip(version), OPEN)
    path = await _create(scene, TRACEFLOWS, "Traceflow", spec)

    async def last_actions() -> dict[str, str]:
        results = (await scene.get(path)).get("status", {}).get("results", ())
        return {each["node"]: each["observations"][-1]["action"] for each in results}

    await wait(last_actions, equals={"node-1": "Forwarded", "node-2": "Delivered"})


async def packet_capture(scene: Scene, version: int) -> None:
    spec = {
        "source": {"pod": {"namespace": "default", "name": scene.client.name}},
        "destination": {"pod": {"namespace": "default", "name": scene.backend.name}},
        "packet": {"ipFamily": f"IPv{version}"},
        "captureConfig": {"firstN": {"number": 3}},
        "timeout": int(TIMEOUT),
    }
    path = await _create(scene, PACKET_CAPTURES, "PacketCapture", spec)

    async def captured() -> int | None:
        await expect(scene.backend.key, scene.client.netns, scene.backend.ip(version), OPEN)
        return (await scene.get(path)).get("status", {}).get("numberCaptured")

    await wait(captured, equals=3)


async def flow_export(scene: Scene, version: int) -> None:
    await _expect_record(scene, version, "source_pod_name", scene.client.name)
    await _expect_record(scene, version, "ingress_network_policy_name", "http")


async def http_export(scene: Scene, version: int) -> None:
    await _expect_record(scene, version, "http_vals", "public")


async def node_latency(scene: Scene, version: int) -> None:
    async def is_measured() -> bool:
        targets = (await latencylab.mesh(scene.kube))["node-1"]["node-2"]
        return any(ip_address(t["targetIP"]).version == version and t.get(latencylab.RTT) for t in targets)

    await wait(is_measured, ignoring=KeyError)


async def bridging(scene: Scene, version: int) -> None:
    assert ip_address(scene.client.ips[0]) in scene.pool_gateway.network
    await expect(scene.client.ips[0], scene.client.netns, OUTSIDE[version], 80)
    await check_path(scene.outside, scene.backend.ips[0], scene.backend)


async def multicluster(scene: Scene, version: int) -> None:
    lab = ClusterSet(scene.lab.name).cluster(2)
    async with lab.client() as kube:
        other = Scene(scene.configuration, lab, kube)
        spec = {"selector": {"app": "remote"}, "ports": [{"port": 80}]}
        named = {"metadata": {"name": "remote"}}
        await other.apply(pods.pod("remote", spec["selector"], node="node-1"))
        await other.apply({"apiVersion": "v1", "kind": "Service", **named, "spec": spec})
        await other.apply({"apiVersion": "multicluster.x-k8s.io/v1alpha1", "kind": "ServiceExport", **named})
        (remote,) = await lab.wait_pods_ready(kube, ["default/remote"], stretched(TIMEOUT))
        inbound = await wait(lambda: other.service("antrea-mc-web-4"), ignoring=API_ERRORS)
    outbound = await wait(lambda: scene.service("antrea-mc-remote"), ignoring=API_ERRORS)
    for pod in (scene.client, scene.backend):  # on the gateway, and on another Node
        await expect(remote.key, pod.netns, outbound["clusterIP"], 80)
    await check_path(remote.netns, inbound["clusterIP"], scene.backend)
    await expect(REFUSED, remote.netns, inbound["clusterIP"], LOCAL_CLUSTER_ONLY)
    link = await asyncio.to_thread(
        scene.lab.run_on_node, "node-1", ["ip", "-j", "link", "show", "antrea-gw0"]
    )
    mtu = route_mtu(scene.client.netns, remote.ips[0])
    assert mtu <= json.loads(link.stdout)[0]["mtu"], f"packets of {mtu} bytes do not fit the tunnel"


async def ipsec(scene: Scene, version: int) -> None:
    await _expect_encrypted(scene, version, "ESP")


async def wireguard(scene: Scene, version: int) -> None:
    await _expect_encrypted(scene, version, "WireGuard")


async def _expect_encrypted(scene: Scene, version: int, kind: str) -> None:
    """This also judges the tunnel packets of all other checks so far."""
    seen = scene.underlay.seen()
    await expect(scene.backend.key, scene.client.netns, scene.backend.ip(version), OPEN, SECRET * 200)
    seen |= scene.underlay.seen()
    assert seen == {kind}, f"the network between the Nodes carried {seen}"


async def _expect_record(scene: Scene, version: int, field: str, text: str) -> None:
    ip = scene.backend.ip(version)

    async def is_exported() -> bool:
        await expect(scene.backend.key, scene.client.netns, ip, INSPECTED, PUBLIC)
        flows = (flow for _, flows in scene.collector.heard for flow in flows)
        return any(f.destination_ip == ip and text in getattr(f, field) for f in flows)

    await wait(is_exported, f"a record with {text} in {field}")


async def _backend_annotation(scene: Scene, key: str) -> Any:
    pod = await scene.get(PODS.path(scene.backend.name, "default"))
    return json.loads(pod["metadata"]["annotations"].get(key, "[]"))


async def _create(scene: Scene, resource: Resource, kind: str, spec: dict[str, Any]) -> str:
    name = f"check-{secrets.token_hex(3)}"
    await scene.apply(
        {"apiVersion": resource.api_version, "kind": kind, "metadata": {"name": name}, "spec": spec}
    )
    return resource.path(name)
