"""Run the stand-in until SIGTERM. It leaves all of its state on the Node when it stops."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import ssl
from base64 import b64encode
from collections.abc import Callable
from ipaddress import ip_address, ip_network
from pathlib import Path

import yaml
from aiohttp import web

from agent.datapath.ovs.database import Database
from agent.datapath.underlay import Underlay
from agent.host.netlink import Netlink
from agent.host.nft import EMPTY_TABLE
from agent.net.model import NodeConfig
from apiserver.issuing import create_authority, issue
from runtime.memoryfile import temporary_path

from . import cni, host
from .api import API, CONTROLPLANE, CRD, ERRORS, NODE, WATCHED
from .egress import REJOIN_SECONDS, Egresses, Gossip, now
from .flows import Pipeline
from .host import Node

API_PORT = 10350
CONDITIONS = ("AgentHealthy", "ControllerConnectionUp", "OVSDBConnectionUp", "OpenflowConnectionUp")


async def wait_for(condition: Callable[[], object]) -> None:
    while not condition():
        await asyncio.sleep(0.05)


class TidyUnderlay(Underlay):
    """Leaves only its own nftables table, so that tests can tell that any other comes from our agent."""

    async def reconcile(self) -> bool:
        works = await super().reconcile()
        host.run(f"nft delete table {EMPTY_TABLE}", check=False)
        return works


class Agent:
    def __init__(self, tasks: asyncio.TaskGroup) -> None:
        self._tasks = tasks
        self._changed = asyncio.Event()
        self._api = API(self._changed.set)
        self.gossip = Gossip(self._changed.set)
        config = yaml.safe_load(Path("/etc/antrea/antrea-agent.conf").read_text())
        self._gates = config.get("featureGates") or {}
        self._certificate = issue(create_authority("localhost-ca"), "localhost", names=["localhost"])
        self._routed: list[Node] | None = None
        self._installed: tuple[int, str] | None = None
        self._started = False

    def _nodes(self) -> dict[str, Node]:
        return {
            name: Node(name, each["status"]["addresses"][0]["address"], ip_network(each["spec"]["podCIDR"]))
            for name, each in sorted(self._api.caches.get("nodes", {}).items())
            if "podCIDR" in each["spec"]
        }

    def _peers(self) -> list[Node]:
        return [node for name, node in self._nodes().items() if name != NODE]

    async def run(self) -> None:
        api, start = self._api, self._tasks.create_task
        await self._serve_probes()
        for resource in (*WATCHED, *CONTROLPLANE):
            start(api.watch(resource))
        await wait_for(lambda: NODE in self._nodes() and (host.RUN_DIR / "ovs-vswitchd.pid").exists())
        node = self._node = self._nodes()[NODE]
        round_number, mac = host.set_up_bridge(node)
        self._pipeline = Pipeline(api, node, round_number, mac)
        self._set_routes()
        await self._start_underlay(mac)
        self._egresses = Egresses(api, node, self.gossip)

        # Upstream falls back on its files of policies while there is no controller. The stand-in waits.
        await wait_for(lambda: api.caches.keys() == {*WATCHED, *CONTROLPLANE} and api.items("keys"))
        await self.gossip.start(node, api.items("keys")[0])
        start(self.gossip.read())
        await self.gossip.join(self._peers())
        start(self._rejoin())
        self._read_pods()
        self._cni = cni.Server(api, node, self._gates.get("AntreaIPAM", False), self._read_pods)
        await self._cni.start()
        self._started = True
        start(self._report())
        while True:
            self._changed.clear()
            try:
                self._reconcile()
                await self._egresses.report()
            except ERRORS as error:
                logging.warning("Failed to reconcile, retrying: %s", error)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1):
                    await self._changed.wait()

    async def _start_underlay(self, mac: str) -> None:
        node = self._node
        config = NodeConfig(
            NODE, (ip_address(node.ip),), (node.cidr,), host.GATEWAY, mac, (node.cidr[1],),
            host.GATEWAY_PORT, host.TUNNEL_PORT,
        )  # fmt: skip
        database = Database(host.RUN_DIR)
        await database.connect()
        self._underlay = TidyUnderlay(config, database, Netlink())
        self._tasks.create_task(self._underlay.run())
        await wait_for(lambda: self._underlay.problem is None)

    def _set_routes(self) -> None:
        if (peers := self._peers()) != self._routed:
            host.set_routes(self._node, peers)
            self._routed = peers

    def _read_pods(self) -> None:
        self._pods = host.pods()
        self._reconcile()

    def _reconcile(self) -> None:
        self._set_routes()
        self._egresses.reconcile()
        bundle = self._pipeline.bundle(self._peers(), self._pods, self._egresses.ips, self._egresses.marks)
        switch = (host.RUN_DIR / "ovs-vswitchd.pid").stat().st_mtime_ns  # changes when OVS restarts
        if (switch, bundle) == self._installed:
            return
        host.run(f"ovs-ofctl -O OpenFlow15 --no-names bundle {host.BRIDGE} -", input=bundle)
        if self._installed is None or switch != self._installed[0]:
            host.vsctl("remove Open_vSwitch . other_config flow-restore-wait")
            self._tasks.create_task(self._underlay.reconcile())
            logging.info("Installed the first flows")
        self._installed = switch, bundle

    async def _rejoin(self) -> None:
        while True:
            await asyncio.sleep(REJOIN_SECONDS)
            await self.gossip.join(self._peers())

    async def _serve_probes(self) -> None:
        async def respond(request: web.Request) -> web.Response:
            ready = self._started and self._api.connected == set(CONTROLPLANE)
            return web.Response(status=200 if ready or request.path == "/livez" else 500)

        application = web.Application()
        application.add_routes([web.get("/livez", respond), web.get("/readyz", respond)])
        runner = web.AppRunner(application, access_log=None)
        await runner.setup()
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        with temporary_path(self._certificate.key + self._certificate.certificate) as chain:
            tls.load_cert_chain(chain)
        await web.TCPSite(runner, port=API_PORT, ssl_context=tls).start()

    async def _report(self) -> None:
        """Replace the AntreaAgentInfo every minute. The controller creates it."""
        path = f"{CRD}/antreaagentinfos/{NODE}"
        while True:
            down = set() if self._api.connected == set(CONTROLPLANE) else {"ControllerConnectionUp"}
            report = {
                "version": "v2.7.0",
                "podRef": {"kind": "Pod", "namespace": "kube-system", "name": os.environ["POD_NAME"]},
                "nodeRef": {"kind": "Node", "name": NODE},
                "nodeSubnets": [str(self._node.cidr)],
                "ovsInfo": {"bridgeName": host.BRIDGE},
                "localPodNum": len(self._pods),
                "agentConditions": [
                    {"type": kind, "status": str(kind not in down), "lastHeartbeatTime": now()}
                    for kind in CONDITIONS
                ],
                "apiPort": API_PORT,
                "apiCABundle": b64encode(self._certificate.certificate).decode(),
            }
            try:
                old = await self._api.get(path)
                header = {key: old[key] for key in ("apiVersion", "kind", "metadata")}
                await self._api.update(path, header | report)
                await asyncio.sleep(60)
            except ERRORS as error:
                logging.warning("Failed to update the AntreaAgentInfo: %s", error)
                await asyncio.sleep(2)


async def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    async with asyncio.TaskGroup() as tasks:
        agent = Agent(tasks)
        running = tasks.create_task(agent.run())
        await stopping.wait()
        running.cancel()  # leaving gossip must not release the Egress IPs
        if agent.gossip.alive:
            await agent.gossip.leave()
        os._exit(0)  # without waiting for the threads of gRPC and OVSDB


if __name__ == "__main__":
    asyncio.run(main())
