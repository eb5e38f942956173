"""A lab with machines outside of the cluster, and what their tests do with it."""

from __future__ import annotations

import asyncio
import socket
import subprocess
from collections.abc import AsyncIterator, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Any

import yaml

from client.errors import ApiError
from client.resources import CLUSTER_POLICIES, EXTERNAL_NODES, POLICIES
from client.rest import RestClient
from lab.addressing import OUTSIDE
from lab.apply import Applier
from lab.handle import Lab
from lab.nodes import netns
from lab.nodes.external import ExternalMachine
from lab.probing import Outcome, Probe, Prober
from tests.e2e.externalsets import NAMESPACE, Host, Manifest, documented
from tests.support.lab import command, lab_of_checkout
from tests.support.periods import lab_configs
from tests.support.waiting import API_ERRORS, eventually

PATIENCE = 60.0
ACTIONS = {
    Outcome.ALLOWED: "Allow",
    Outcome.TIMEOUT: "Drop",
    Outcome.REFUSED: "Reject",
    Outcome.UNREACHABLE: "Reject",
}
VM_1 = EXTERNAL_NODES.path("vm-1", NAMESPACE)
SETTINGS = """\
externalNode:
  policyBypassRules:
    - {direction: ingress, protocol: tcp, cidr: 172.31.0.254/32, port: 22}
    - {direction: ingress, protocol: udp, cidr: 172.31.0.1/32, port: 80}
"""


@contextmanager
def external_lab(directory: Path) -> Iterator[Lab]:
    lab, settings = lab_of_checkout("e2e-external"), directory / "antrea-agent.conf"
    settings.write_text(SETTINGS)
    options = ("--nodes", "1", "--external-nodes", "2", "--ip-family", "dual")
    try:
        with lab_configs(settings) as configs:
            files = [f"--{name.replace('_', '-')}={path}" for name, path in configs.items()]
            subprocess.run([command("antrea-lab"), "up", "--name", lab.name, *options, *files], check=True)
        yield lab
    finally:
        lab.down()


def probe(source: Host, target: Host, port: int, protocol: str = "TCP", family: int = 0) -> Probe:
    return Probe(source.name, source.netns, target.addresses[family], port, protocol)


def socket_at(host: Host, kind: int = socket.SOCK_STREAM) -> socket.socket:
    def made() -> socket.socket:
        netns.enter(host.netns)
        return socket.socket(socket.AF_INET, kind)

    with ThreadPoolExecutor(1) as thread:
        found = thread.submit(made).result()
    found.settimeout(PATIENCE)
    return found


class Site:
    def __init__(self, lab: Lab, client: RestClient, prober: Prober) -> None:
        self.lab, self.client, self._prober = lab, client, prober
        machines = [ExternalMachine(lab.directory, lab.directory.facts(), number) for number in (1, 2)]
        self.vm, self.other = (
            Host(each.name, str(lab.node_netns(each.name)), each.addresses.underlay) for each in machines
        )
        self.registration = machines[0].manifest()
        self.outside = Host("outside", str(lab.controller_place()[0]), (OUTSIDE[4], OUTSIDE[6]))
        self.node = Host("node-1", str(lab.node_netns("node-1")), ())
        self.applier = Applier(client)
        self._made: list[Manifest] = []

    def on_vm(self, words: str) -> str:
        return self.lab.run_on_node("vm-1", words.split()).stdout

    async def get(self, path: str) -> Any:
        return (await self.client.request("GET", path)).json()

    async def enforce(self, *documents: Manifest) -> None:
        for document in documents:
            await self.applier.apply(document)
            self._made.append(document)
        for document in documents:
            if document["kind"].endswith("Policy"):
                named = {key: value for key, value in document["metadata"].items() if key != "annotations"}
                await self.phase("Realized", **named)

    async def follow_the_manual(self) -> None:
        await self.applier.apply(yaml.safe_load(documented("Register the machine", "yaml")[0]))
        await self.enforce(*yaml.safe_load_all("---\n".join(documented("Enforce a policy", "yaml"))))

    async def clear(self) -> None:
        while self._made:
            with suppress(ApiError):
                await self.applier.delete(self._made.pop())

    async def phase(self, wanted: str, name: str, namespace: str = "") -> None:
        async def reached() -> bool:
            path = POLICIES.path(name, namespace) if namespace else CLUSTER_POLICIES.path(name)
            status = (await self.get(path)).get("status", {})
            return bool(status.get("phase") == wanted and status.get("desiredNodesRealized"))

        await eventually(reached, f"the policy {name} is {wanted}", ignoring=API_ERRORS)

    async def says(self, reason: str) -> str:
        """The message of vm-1's condition, once it has this reason."""

        async def said() -> str:
            conditions = (await self.get(VM_1)).get("status", {}).get("conditions", ())
            return "".join(each["message"] for each in conditions if each["reason"] == reason)

        return str(await eventually(said, f"vm-1 says {reason}", ignoring=API_ERRORS))

    async def packets(self, expected: Mapping[Probe, str]) -> None:
        """Until all probes of one round meet their actions; each round waits longer for answers."""
        for seconds in (0.3, 0.3, 0.5, 1, 2, 4, 8, 16, 32, 32):
            results = await asyncio.to_thread(self._prober.probe_all, list(expected), seconds)
            wrong = [each for each in results if ACTIONS.get(each.outcome) != expected[each.probe]]
            if not wrong:
                return
            await asyncio.sleep(seconds / 2)
        raise AssertionError([f"{e.probe}: {e.outcome.value}, not {expected[e.probe]}" for e in wrong])


@asynccontextmanager
async def site_of(lab: Lab) -> AsyncIterator[Site]:
    async with lab.client() as client:
        with Prober(lab.directory.probe_ports) as prober:
            site = Site(lab, client, prober)
            yield site
            await site.clear()
            await site.applier.apply(site.registration)
