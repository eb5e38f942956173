"""docs/tasks/flows.md in a lab: real packets, agents, the aggregator, `antctl flows`, and its policies."""

from __future__ import annotations

import asyncio
import subprocess
from pathlib import Path

import pytest
import yaml

from aggregator import config
from lab.directory import write_atomically
from lab.handle import Lab
from lab.probing import Prober
from lab.supervisor.flows import configuration_file
from tests.docs.flow_domains import check_domain_names
from tests.docs.flow_usage import check_usage_and_expectations
from tests.docs.pages import blocks
from tests.docs.reader import SKIP, LabReader
from tests.e2e.servicelab import ServiceLab
from tests.support.lab import command, running_lab


@pytest.mark.lab
@pytest.mark.timeout(900)
def test_from_packets_to_policies(tmp_path: Path) -> None:
    settings = tmp_path / "antrea-agent.conf"
    settings.write_text("flowExporter: {domainNames: true}")
    with (
        running_lab("flows", flows=True, proxy_all=True, agent_config=settings) as lab,
        (tmp_path / "live").open("w") as live,
    ):
        path = configuration_file(lab.directory)
        logger = {"flowLogger": {"enable": True, "path": str(tmp_path / "log")}}
        write_atomically(path, yaml.safe_dump(yaml.safe_load(path.read_text()) | logger))
        reader = LabReader(tmp_path, lab)
        following = [command("antctl"), "flows", "-f", "-n", "shop", "-k", lab.kubeconfig]
        with subprocess.Popen(following, stdout=live) as follower:
            try:
                reader.follow("tasks/flows.md", {"antctl flows -f": SKIP})
                reader.run("antrea-lab probe shop/web office/client:80  # exits with 1 and prints: timeout")
                for to in ("service/shop/db:5432", "kube-system/dns:53/udp", "outside:80"):
                    reader.run(f"antrea-lab probe shop/web {to}  # prints: allowed")
                reader.run(
                    "cat live  # prints: via Service shop/db: allowed by K8sNetworkPolicy:shop/suggested-web"
                )
                reader.run("cat live  # prints: office/client TCP/80: dropped by K8sNetworkPolicy:shop/")
            finally:
                follower.terminate()
        reader.run("cat log  # prints: Drop,K8sNetworkPolicy")
        inside = 'set -- {}; antrea-lab exec flow-aggregator "${@:6}"'  # in place of kubectl exec
        skipped = dict.fromkeys(("lab up", "apply -k", "antctl set"), SKIP)
        reader.follow("tasks/flow-aggregator.md", skipped | {"exec deploy/": inside})
        own = reader.run("kubectl get flows -n office --no-headers --as system:serviceaccount:office:default")
        assert {"office/client" in line for line in own.splitlines()} == {True}
        asyncio.run(suggest_for_node_port(lab, reader))
        check_domain_names(lab, reader)
        check_usage_and_expectations(lab, reader)


async def suggest_for_node_port(lab: Lab, reader: LabReader) -> None:
    """Only one endpoint is seen. With the suggested policies the other works too, behind source NAT."""
    async with lab.client() as client:
        with Prober(lab.directory.probe_ports) as prober:
            world = ServiceLab(lab, client, prober)
            await world.prepare()
            reader.run("kubectl label pod two app=spare track=canary --overwrite")
            async with world.service("web", type="NodePort") as web:
                port, nodes = web.node_ports["TCP"], ["172.31.0.1", "172.31.0.2"]
                for source, node in zip(("outside", "client"), nodes, strict=True):
                    await world.expect(source, [node], {"one"}, port=port, times=1)
                reader.run("antctl flows -n default --from 172.31.0.254  # prints: default/one")
                reader.run("antctl flows -n default --from client  # prints: default/client")
                reader.run("kubectl label pod two app=web --overwrite")
                reader.run("antctl flows -n default --suggest-policy | kubectl apply -f -")
                await world.expect("stranger", web.ips, {"timeout"}, times=2)
                await world.expect("client", world.pods["stranger"].ips, {"timeout"}, times=1)
                await world.expect("outside", nodes, {"one", "two"}, port=port)
                await world.expect("client", nodes[1:], {"one", "two"}, port=port)


@pytest.mark.lab
@pytest.mark.timeout(900)
def test_lab_without_proxy_all_exports_flows_over_udp(tmp_path: Path) -> None:
    settings = tmp_path / "antrea-agent.conf"
    settings.write_text("flowCollectorAddr: flow-aggregator/flow-aggregator:4739:udp")
    with running_lab("udp", flows=True, agent_config=settings) as lab:
        LabReader(tmp_path, lab).follow(
            "tasks/flows.md", only=["Turn on flow visibility", "Show recent flows"]
        )


def test_the_example_settings_load(tmp_path: Path) -> None:
    shown = [
        each.text
        for each in blocks("tasks/flows.md") + blocks("tasks/flow-sinks.md")
        if each.language == "yaml"
    ]
    (tmp_path / "conf").write_text("".join(shown))
    assert config.load(str(tmp_path / "conf")) == config.AggregatorConfig(
        click_house=config.ClickHouse(enable=True),
        s3_uploader=config.S3Uploader(enable=True, bucket_name="flows", record_format="Parquet"),
        flow_logger=config.FlowLogger(enable=True, filters=[config.LogFilter(["Drop", "Reject"])]),
        flow_store=config.FlowStore(retention="24h", max_size=2048),
    )
