"""A server joins the cluster of ``deployed`` by the commands and manifests of docs/tasks/external-nodes.md.

The server is a network namespace, and its files are below a directory. Its packages and virtual environment
are those of the tests; the agent is started with the command and the capabilities of the systemd unit.
"""

from __future__ import annotations

import asyncio
import os
import re
import socket
import subprocess
import sys
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

import yaml

from client.resources import EXTERNAL_ENTITIES, EXTERNAL_NODES
from lab.nodes.external import DEPLOY
from tests.e2e.externallab import socket_at
from tests.e2e.externalsets import Host, documented
from tests.kubernetes import binaries
from tests.kubernetes.deployed_cluster import Scenario
from tests.support.ovs import OpenVSwitch, run, unique

ADDRESS, CLIENT = "172.31.0.201", "172.31.0.254"
USER = "system:serviceaccount:vm-ns:vm-1"
STATISTICS = "/apis/stats.antrea.io/v1alpha1/namespaces/vm-ns/antreanetworkpolicystats/db"


class Server:
    def __init__(self, scenario: Scenario) -> None:
        self._scenario, self._cluster = scenario, scenario.cluster
        self._root = scenario.directory / "server"
        self._ovs = OpenVSwitch(self._root, unique("server"))

    async def join(self) -> None:
        """Adds to the scenario's result."""
        with self._ovs, ExitStack() as stack:
            self._plug_in()
            api, *_ = (stack.enter_context(self._listen(port)) for port in (self._cluster.port, 80, 5432))
            stack.callback((await asyncio.start_server(self._relay, sock=api)).close)
            await self._install()
            agent = stack.enter_context(self._start())
            stack.callback(agent.terminate)
            await self._enforce()
            await self._rename()
        roles = yaml.safe_load_all((DEPLOY / "access.yaml").read_text())
        self._scenario.result |= {
            "external-node forbidden": self._cluster.forbidden(USER),
            "external-node used": self._scenario.used(USER),
            "external-node rules": [rule for role in roles for rule in role.get("rules", ())],
        }

    def _plug_in(self) -> None:
        inside = self._ovs.namespace
        run(*f"ip link add server up type veth peer name eth0 netns {inside.name}".split())
        run(*f"ip addr add {CLIENT}/24 dev server".split())
        for words in (
            f"addr add {ADDRESS}/24 dev eth0",
            "link set eth0 up",
            f"route add default via {CLIENT}",
        ):
            inside.run("ip", *words.split())

    def _listen(self, port: int) -> socket.socket:
        made = socket_at(Host("server", self._ovs.namespace.path, ()))
        made.bind(("", port))
        made.listen()
        return made

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """kube-apiserver listens on the cluster's loopback alone."""

        async def copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
            with closing(target), suppress(ConnectionError):
                while data := await source.read(65536):
                    target.write(data)

        answers, questions = await asyncio.open_connection("127.0.0.1", self._cluster.port)
        await asyncio.gather(copy(reader, questions), copy(answers, writer))

    def _moved(self, text: str) -> str:
        return re.sub("/etc/|/var/lib/", rf"{self._root}\g<0>", text).replace("/opt/antrea", sys.prefix)

    async def _shell(self, script: str, *before: str) -> str:
        path = f"{Path(binaries.require('kubectl')).parent}:{os.environ['PATH']}"
        variables = {"KUBECONFIG": str(self._cluster.kubeconfig), "PATH": path, "HOME": str(self._root)}
        done = await asyncio.to_thread(
            subprocess.run, [*before, "sh", "-ec", self._moved(script)],
            env=variables, cwd=self._root, capture_output=True, text=True, timeout=120,
        )  # fmt: skip
        assert done.returncode == 0, f"{script}: {done.stderr}"
        return str(done.stdout)

    async def _install(self) -> None:
        (self._root / "deploy").symlink_to(DEPLOY.parent)
        await self._shell(*documented("Prepare the cluster", "sh"))
        [lines] = documented("Install the agent on the server", "sh")
        await self._shell("\n".join(re.findall("^install .*", lines, re.MULTILINE)))
        settings = self._root / "etc/antrea/antrea-agent.conf"
        own = f"ovsRunDir: {self._ovs.run_dir}\novsDatapathType: netdev\n"
        settings.write_text(self._moved(settings.read_text()) + own)

    def _start(self) -> subprocess.Popen[bytes]:
        text = self._moved((self._root / "etc/systemd/system/antrea-agent.service").read_text())
        unit = dict(re.findall(r"^(\w+)=(.*)", text, re.MULTILINE))
        allowed = unit["CapabilityBoundingSet"].lower().replace("cap_", "+").split()
        limits = ("setpriv", "--no-new-privs", f"--bounding-set=-all,{','.join(allowed)}")
        words = (*limits, *unit["ExecStart"].split(), "--log_dir", str(self._root))
        return subprocess.Popen(self._ovs.namespace.command(*words))

    async def _enforce(self) -> None:
        self._cluster.kubectl("apply", "-f", "-", input=documented("Register the machine", "yaml")[0])
        await self._shell(*documented("Register the machine", "sh"))
        assert await _reached(80, 30)
        self._cluster.kubectl("apply", "-f", "-", input=documented("Enforce a policy", "yaml")[0])
        await self._shell("kubectl -n vm-ns wait annp db --for=jsonpath={.status.currentNodesRealized}=1")
        [antctl] = documented("Enforce a policy", "sh")
        self._scenario.result["external node"] = {
            "reached": [await _reached(5432, 30), await _reached(80, 0.3)],
            "antctl": await self._shell(antctl, *self._ovs.namespace.command()),
        }

        async def counted() -> Any:
            return (await self._cluster.get(STATISTICS))["trafficStats"].get("sessions")

        await self._scenario.expect(counted, "the server's connections are counted")

    async def _rename(self) -> None:
        """Its entity is changed, and then replaced."""
        for change, name in (
            ({"metadata": {"labels": {"role": "web"}}}, "vm-1-3e616"),
            ({"spec": {"interfaces": [{"ips": [ADDRESS]}]}}, "vm-1"),
        ):
            await self._cluster.kube.patch(EXTERNAL_NODES.path("vm-1", "vm-ns"), change)

            async def followed(name: str = name) -> bool:
                found = await self._cluster.get(EXTERNAL_ENTITIES.path(), labelSelector="role=web")
                return [each["metadata"]["name"] for each in found["items"]] == [name]

            await self._scenario.expect(followed, "the ExternalEntity follows")
        self._cluster.kubectl("delete", "annp", "db", "-n", "vm-ns")


async def _reached(port: int, seconds: float) -> bool:
    with suppress(TimeoutError), await asyncio.to_thread(socket.create_connection, (ADDRESS, port), seconds):
        return True
    return False
