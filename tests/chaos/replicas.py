"""Give the controller replicas what a cluster gives them: separate paths to the API, and readiness probes."""

from __future__ import annotations

import asyncio
import subprocess
from contextlib import suppress

from client.errors import ApiError, ConnectionFailed
from client.resources import ENDPOINT_SLICES
from client.rest import RestClient
from lab.addressing import API_PORT, CONTROL_ADDRESS, CONTROLLER_PORT, controller_addresses
from lab.handle import Lab
from lab.shell import run
from tests.chaos.schedule import CONTROLLERS

# The replicas share a network namespace, so a firewall can tell them apart only by port.
_API_PORTS = {name: 7001 + index for index, name in enumerate(CONTROLLERS)}
_PROBE_SECONDS = 2  # the period and the timeout in deploy/components/high-availability


def _nft(lab: Lab, command: str) -> None:
    subprocess.run(["ip", "netns", "exec", lab.directory.control_netns, "nft", command], check=True)


def separate_api_paths(lab: Lab) -> None:
    """Give each replica its own port of the Kubernetes API, from its next start on."""
    ports = ", ".join(map(str, _API_PORTS.values()))
    _nft(
        lab,
        f"""table ip chaos {{
            set cut {{ type inet_service; }}
            chain cut {{ type filter hook output priority -150; tcp dport @cut drop; }}
            chain ports {{
                type nat hook output priority -100
                ip daddr {CONTROL_ADDRESS} tcp dport {{ {ports} }} dnat to {CONTROL_ADDRESS}:{API_PORT}
            }}
        }}""",
    )
    for index, port in enumerate(_API_PORTS.values()):
        with (lab.directory.controller_of(index) / "antrea-controller.conf").open("a") as file:
            file.write(f"kubeAPIServerOverride: https://{CONTROL_ADDRESS}:{port}\n")


def set_cut_off(lab: Lab, replica: str, cut_off: bool) -> None:
    _nft(lab, f"{'add' if cut_off else 'delete'} element ip chaos cut {{ {_API_PORTS[replica]} }}")


async def _is_ready(lab: Lab, address: str) -> bool:
    words = ["ip", "netns", "exec", lab.directory.control_netns, "curl", "-fsk", "--noproxy", "*"]
    url = f"https://{address}:{CONTROLLER_PORT}/readyz"
    code, _, _ = await run([*words, "--max-time", str(_PROBE_SECONDS), url], check=False)
    return code == 0


async def probe_readiness(lab: Lab, client: RestClient) -> None:
    """Take a replica out of its Service after two failed probes, until cancelled. A lab does not do that."""
    addresses = controller_addresses(len(CONTROLLERS))
    failures, published = dict.fromkeys(addresses, 0), list(addresses)
    while True:
        _, *results = await asyncio.gather(
            asyncio.sleep(_PROBE_SECONDS), *(_is_ready(lab, each) for each in addresses)
        )
        for address, passed in zip(addresses, results, strict=True):
            failures[address] = 0 if passed else failures[address] + 1
        if (ready := [each for each in addresses if failures[each] < 2]) != published:
            with suppress(ApiError, ConnectionFailed):
                published = None  # a request that fails may still take effect
                await _publish(client, addresses, ready)
                published = ready


async def _publish(client: RestClient, addresses: tuple[str, ...], ready: list[str]) -> None:
    endpoints = [{"addresses": [each], "conditions": {"ready": each in ready}} for each in addresses]
    await client.patch(ENDPOINT_SLICES.path("antrea-lab", "kube-system"), {"endpoints": endpoints})
    path = "/api/v1/namespaces/kube-system/endpoints/antrea"
    (subset,) = (await client.request("GET", path)).json()["subsets"]
    subset["addresses"] = [{"ip": each} for each in ready]
    subset["notReadyAddresses"] = [{"ip": each} for each in addresses if each not in ready]
    await client.patch(path, {"subsets": [subset]})
