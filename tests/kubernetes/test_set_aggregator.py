"""``antctl set flow-aggregator`` with a real kube-apiserver and a running aggregator."""

from __future__ import annotations

import asyncio
import subprocess
from pathlib import Path

import pytest
import yaml

from antctl.commands.setaggregator import FILE
from antctl.kube.client import AGGREGATOR_CONFIG, containers
from antctl.main import run
from client.flowsenders import connect
from lab import apply
from lab.directory import write_atomically
from lab.ports import reserve
from tests.aggregator.collector import collecting
from tests.aggregator.records import whole
from tests.docs.pages import code
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.flow_aggregator import MANIFESTS, NAME
from tests.support.lab import command
from tests.support.waiting import eventually

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(600)]


async def test_setting_reaches_the_running_aggregator_and_keeps_the_file(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    await apply.apply_all(cluster.kube, apply.read([MANIFESTS / "access.yaml"]))
    account, port = await cluster.account(NAME, NAME), reserve()
    file, log = tmp_path / FILE, tmp_path / "log"
    original = f"""# Our settings
newerKey: yes
aggregatorTransportProtocol: tcp
flowCollector:
    enable: false  # ask the network team
    recordFormat: JSON
flowStore: {{enable: false}}
listen: {{address: 127.0.0.1, ipfixPort: {port}, grpcPort: {reserve()}}}
apiServer: {{apiPort: {reserve()}}}
clientConnection: {{kubeconfig: {account}}}
runDir: {tmp_path}
"""

    async def antctl(line: str, status: int = 0) -> str:
        assert await asyncio.to_thread(run, line.split()) == status
        return capsys.readouterr().err

    async def stored() -> dict[str, str]:
        return dict((await cluster.get(AGGREGATOR_CONFIG))["data"])

    monkeypatch.setenv("KUBECONFIG", str(cluster.user("operator", ["system:masters"])))
    assert "antctl install --flows" in await antctl(f"antctl set {NAME} maxFlows=9", 1)
    file.write_text(original)
    cluster.kubectl(
        "-n", NAME, "create", "cm", f"{NAME}-configmap", f"--from-file={file}", "--from-literal=a=b"
    )
    assert "at least 1s" in await antctl(f"antctl set {NAME} maxFlows=9 clickHouse.commitInterval=1ms", 1)
    assert "flowCollector.address" in await antctl(f"antctl set {NAME} flowCollector.enable=T", 1)
    assert await stored() == {FILE: original, "a": "b"}

    # The environment and the ServiceAccount of the aggregator's Pod.
    [container] = containers(yaml.safe_load((MANIFESTS / "deployment.yaml").read_text()))
    variables = {each["name"]: each["value"] for each in container["env"] if "value" in each}
    for name, value in (variables | {"POD_NAME": f"{NAME}-1", "KUBECONFIG": str(account)}).items():
        monkeypatch.setenv(name, value)
    with log.open("w") as output:
        process = await asyncio.create_subprocess_exec(command(NAME), f"--config={file}", stderr=output)
    try:
        await eventually(lambda: "for: no sink" in log.read_text())
        async with collecting() as collector:
            address = f"127.0.0.1:{collector.port}"
            [example] = code("tasks/flow-aggregator.md", "Change a setting")
            await antctl(example.replace("collector.example.com:4739", address))
            text = original.replace("false  #", "true  #").replace(
                "JSON", f"JSON\n    address: {address}:tcp"
            )
            assert await stored() == {FILE: text, "a": "b"}
            write_atomically(file, text)  # as kubelet does
            await eventually(lambda: log.read_text().count("Collecting in mode") == 2)
            sender = await connect("127.0.0.1", port, "tcp", observation_domain=1)
            await sender.send([whole(source_transport_port=4242)])
            await sender.close()
            assert (await eventually(collector.records))[0]["sourceTransportPort"] == 4242
        words = [command("antctl"), "set", NAME, f"flowCollector.address={address}:udp"]
        printed = await asyncio.to_thread(subprocess.check_output, words, stderr=subprocess.STDOUT, text=True)
        assert "lost without an error" in printed
    finally:
        process.terminate()
        await process.wait()
