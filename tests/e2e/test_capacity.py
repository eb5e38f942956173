"""Status reports a full conntrack table, a full Pod CIDR, and another host that has an Egress IP."""

from __future__ import annotations

import json
import re
import socket
from contextlib import ExitStack
from functools import partial
from ipaddress import ip_network

import pytest

from client.resources import EGRESSES
from lab import pods
from lab.apply import Applier, apply_all
from lab.handle import Lab
from lab.inventory import pod_warnings
from tests.e2e.test_egress import pool_and_egress
from tests.support.findings import antctl_status, claimed_outside, published
from tests.support.lab import agent_get
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("dual"), pytest.mark.timeout(600)]

NODE = "node-1"
TIMEOUT = 90.0


async def test_full_conntrack_table_fails_status_until_its_limit_is_raised(lab: Lab) -> None:
    def dpctl(*words: str) -> str:
        return lab.run_on_node(
            NODE, ["ovs-appctl", f"dpctl/{words[0]}", "netdev@ovs-netdev", *words[1:]]
        ).stdout

    async with lab.client() as client:
        await apply_all(client, [pods.pod("default/busy", {}, node=NODE)])
        [pod] = await lab.wait_pods_ready(client, ["default/busy"])
    with inside(pod.netns):
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)

    async def findings_under_load() -> list[tuple[str, str]]:
        for port in range(20_000, 20_100):
            sock.sendto(b"", ("10.10.1.1", port))
        return await published(lab, NODE, "conntrack")

    with sock, ExitStack() as stack:
        stack.callback(dpctl, "ct-set-maxconns", dpctl("ct-get-maxconns").strip())
        dpctl("ct-set-maxconns", "50")
        cause = (
            "The conntrack table of Open vSwitch is full, so new connections can be dropped. "
            "Its limit is 50 entries."
        )
        await eventually(findings_under_load, equals=[("failure", cause)], timeout=TIMEOUT)
        code, text = await antctl_status(lab)
        assert (code, cause in text, "ct-set-maxconns" in text) == (1, True, True), text
        gauges = dict(re.findall(r"^antrea_agent_(\S+) (.*)", agent_get(lab, NODE, "/metrics"), re.M))
        assert float(gauges["conntrack_total_connection_count"]) >= 47
        assert float(gauges["conntrack_max_connection_count"]) == 50
        for family in ('{family="ipv4"}', '{family="ipv6"}'):
            assert (
                0
                < float(gauges[f"neighbor_entries{family}"])
                < float(gauges[f"neighbor_max_entries{family}"])
            )
    await eventually(partial(published, lab, NODE, "conntrack"), equals=[], timeout=TIMEOUT)


async def test_pod_cidr_causes_a_warning_and_then_a_failure(lab: Lab) -> None:
    findings = partial(published, lab, NODE, "pod-cidr")
    first, last, waiting = (
        pods.pod(f"default/{name}", {}, node=NODE) for name in ("first", "last", "waiting")
    )
    cause = "The Node's Pod CIDR 10.10.1.0/24 {}. It has 253 addresses for Pods."
    directory = lab.directory.node(NODE).cni / "antrea"
    free = [
        path for ip in list(ip_network("10.10.1.0/24"))[2:-1] if not (path := directory / str(ip)).exists()
    ]
    async with lab.client() as client:
        with ExitStack() as stack:
            for path in free[2:]:  # the reservations of other sandboxes
                path.write_text(f"sandbox-{path.name}\r\neth0")
                stack.callback(path.unlink)
            await apply_all(client, [first])
            await eventually(findings, equals=[("warning", cause.format("is nearly full"))], timeout=TIMEOUT)
            await apply_all(client, [last])
            full = cause.format("is full, so new Pods cannot start")
            await eventually(findings, equals=[("failure", full)], timeout=TIMEOUT)
            await apply_all(client, [waiting])

            async def is_refused() -> bool:
                return "No address of" in (await pod_warnings(client)).get("default/waiting", "")

            await eventually(is_refused, timeout=TIMEOUT)
        await lab.wait_pods_ready(client, ["default/waiting"], TIMEOUT)
    await eventually(findings, equals=[], timeout=TIMEOUT)


async def test_egress_status_names_another_host_with_its_ip_until_that_host_drops_it(lab: Lab) -> None:
    address, selector = "172.31.0.187", {"matchLabels": {"kubernetes.io/hostname": NODE}}
    findings = partial(published, lab, NODE, "egress-ip-conflict")

    async with lab.client() as client:

        async def conflicts() -> list[str]:
            status = json.loads(await client.get(EGRESSES.path("taken"))).get("status", {})
            return [each["message"] for each in status.get("conditions", ()) if each["type"] == "IPConflict"]

        with claimed_outside(lab, address) as mac:
            await apply_all(client, pool_and_egress("taken", address, selector))
            message = f"{address} is also claimed by the host with MAC address {mac}"
            await eventually(conflicts, equals=[message], timeout=2 * TIMEOUT)
            cause = f"The host {mac} also answers for {address}, the IP of Egress taken."
            await eventually(findings, equals=[("warning", cause)], timeout=TIMEOUT)
            code, text = await antctl_status(lab)
            assert (code, cause in text) == (0, True), text
        await eventually(conflicts, equals=[], timeout=TIMEOUT)
        await eventually(findings, equals=[], timeout=TIMEOUT)
        await Applier(client).delete(pool_and_egress("taken", address)[1])
