"""The step of ``deployed`` that captures a Pod's packets with the rights of the manifests."""

from __future__ import annotations

import asyncio
import socket
import sys
from typing import Any

from apis.antrea.packetcaptures import FILE_SERVER_SECRET
from client.resources import PACKET_CAPTURES, SECRETS
from tests.kubernetes.deployed_cluster import Scenario
from tests.support.fileserver import PASSWORD, USER, file_server

PAYLOAD = b"captured payload"


async def capture(scenario: Scenario) -> None:
    cluster, directory = scenario.cluster, scenario.directory / "capture-uploads"
    directory.mkdir()
    login = {"metadata": {"name": FILE_SERVER_SECRET}, "stringData": {"username": USER, "password": PASSWORD}}
    await cluster.kube.create(SECRETS.path(namespace="kube-system"), login)
    antctl = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "antctl.main", "packetcapture", "-D", "default/web", "-f", "udp", "-o", "-"),
        env={
            "POD_NAME": "antrea-controller-x",
            "KUBECONFIG": str(await cluster.account("antrea-controller")),
        },
        stdout=asyncio.subprocess.PIPE,
    )

    async def finished() -> Any:
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            sock.sendto(PAYLOAD, (scenario.result["pod address"], 4444))
        items = (await cluster.get(PACKET_CAPTURES.path()))["items"]
        reasons = [item.get("status", {}).get("conditions", [{}])[-1].get("reason") for item in items]
        return antctl.returncode is not None and reasons == ["Failed", "Succeed"]

    async with file_server(directory) as server:
        for name, source in ("missing-peer", {"pod": {"name": "nobody"}}), ("uploaded", {}):
            spec = {
                "source": source,
                "destination": {"pod": {"name": "web"}},
                "capturePoint": "Destination",
                "packet": {"protocol": "UDP"},
                "captureConfig": {"firstN": {"number": 1}},
                "fileServer": {"url": f"sftp://{server.address}"},
            }
            kind = {"apiVersion": PACKET_CAPTURES.api_version, "kind": "PacketCapture"}
            await cluster.kube.create(
                PACKET_CAPTURES.path(), {**kind, "metadata": {"name": name}, "spec": spec}
            )
        await scenario.expect(finished, "the captures have ended")
    files = (await antctl.communicate())[0], (directory / "uploaded.pcapng").read_bytes()
    scenario.result["captured"] = [data.count(PAYLOAD) for data in files]
