"""The steps of ``deployed`` that run antctl, in the Pods and from outside."""

from __future__ import annotations

import asyncio
import json
import ssl
import subprocess
import sys
import tarfile
import urllib.error
import urllib.request

from client.resources import (
    PODS,
)
from tests.kubernetes.deployed_cluster import ADDRESS, NODE, PATIENCE, ROOT, Scenario, fetch, sh
from tests.kubernetes.ordinary_pods import OrdinaryPods
from tests.support.patience import stretched

ON_THE_NODE = (
    "version", "log-level", "get agentinfo", "get podinterface", "get networkpolicy", "get appliedtogroup",
    "get addressgroup", "get ovsflows -T IngressDefaultRule", "get featuregates", "supportbundle",
    "trace-packet -S default/web -D default/kubernetes -f tcp,tcp_dst=443",
)  # fmt: skip


def status(url: str) -> int:
    """Of a request without credentials."""
    context = ssl._create_unverified_context()
    try:
        with urllib.request.urlopen(url, timeout=stretched(10), context=context) as answer:
            return int(answer.status)
    except urllib.error.HTTPError as error:
        return int(error.code)


async def antctl(scenario: Scenario) -> None:
    answer = scenario.cluster.kubectl("get", "networkpolicies.controlplane.antrea.io", "-o", "json").stdout
    scenario.result["policies"] = [item["sourceRef"]["name"] for item in json.loads(answer)["items"]]
    # Straight to the controller, and to the agent's own API with a user's token.
    token = {"KUBECONFIG": str(await scenario.cluster.account("antctl")), "PATH": "/usr/bin:/bin"}
    for words in (["version"], ["get", "featuregates"], ["get", "networkpolicy"]):
        command = [sys.executable, "-m", "antctl.main", *words]
        scenario.result[f"antctl {' '.join(words)}"] = await asyncio.to_thread(sh, *command, env=token)
    bearer = {"Authorization": f"Bearer {await scenario.cluster.token('kube-system', 'antctl')}"}
    request = urllib.request.Request("https://127.0.0.1:10350/agentinfo", headers=bearer)
    scenario.result["agent's own API"] = (await asyncio.to_thread(fetch, request))["nodeRef"]["name"]
    await antctl_on_the_node(scenario)
    await traced(scenario)
    await antctl_through_its_proxy(scenario)
    await bundles(scenario)


async def antctl_on_the_node(scenario: Scenario) -> None:
    """As in the agent's Pod: with the token that the agent has written there."""
    variables = {
        "POD_NAME": "antrea-agent-x", "PATH": "/usr/bin:/bin",
        "ANTREA_RUN_DIR": str(scenario.kubelet.directory / "host/var/run/antrea"),
        "TMPDIR": str(scenario.directory),
    }  # fmt: skip
    scenario.result["antctl on the node"] = {
        words: await asyncio.to_thread(sh, sys.executable, "-m", "antctl.main", *words.split(), env=variables)
        for words in ON_THE_NODE
    }


async def traced(scenario: Scenario) -> None:
    """A packet of the Pod, as `antctl traceflow` shows it in the Pods of agent and controller."""
    words = ("traceflow", "-S", "default/web", "-D", "10.88.0.254", "-o", "drawing")
    scenario.result["antctl traceflow"] = {}
    for component in ("antrea-agent", "antrea-controller"):
        pods = await scenario.cluster.get(PODS.path(), labelSelector=f"component={component}")
        pod = pods["items"][0]["metadata"]["name"]
        variables = {
            "POD_NAME": pod, "NODE_NAME": NODE, "PATH": "/usr/bin:/bin",
            "KUBECONFIG": str(await scenario.cluster.account(component, pod=pod)),
        }  # fmt: skip
        printed = await asyncio.to_thread(sh, sys.executable, "-m", "antctl.main", *words, env=variables)
        scenario.result["antctl traceflow"][component] = printed.splitlines()[-1]


async def antctl_through_its_proxy(scenario: Scenario) -> None:
    """From elsewhere to the agent, at the Node's address; beside it, somebody without credentials."""
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "antctl.main", "proxy", "-p", "0", "--agent-node", NODE,
        env={"KUBECONFIG": str(scenario.cluster.kubeconfig), "PATH": "/usr/bin:/bin"}, cwd=ROOT,
        stdout=asyncio.subprocess.PIPE,
    )  # fmt: skip
    try:
        assert process.stdout is not None
        address = (await asyncio.wait_for(process.stdout.readline(), PATIENCE)).decode().split()[-1]
        request = urllib.request.Request(f"http://{address}/podinterfaces")
        found = await asyncio.to_thread(fetch, request)
        scenario.result["antctl proxy"] = [pod["name"] for pod in found]
    finally:
        process.terminate()
        await process.wait()
    scenario.result["strangers"] = {
        path: await asyncio.to_thread(status, f"https://{ADDRESS}:10350{path}")
        for path in ("/healthz", "/agentinfo", "/version", "/metrics")
    }


async def bundles(scenario: Scenario) -> None:
    """From outside, of controller and agent: what is in them, and that no secret is."""
    target = scenario.directory / "bundles"
    variables = {"KUBECONFIG": str(scenario.cluster.kubeconfig), "PATH": "/usr/bin:/bin"}
    command = [sys.executable, "-m", "antctl.main", "supportbundle", "-d", str(target)]
    await asyncio.to_thread(sh, *command, env=variables)
    host = scenario.kubelet.directory / "host/var/run/antrea"
    secrets = [(host / "apiserver/loopback-client-token").read_bytes(), b"PRIVATE KEY", b"Bearer "]
    secrets += [path.read_bytes() for path in (scenario.kubelet.directory / "tokens").glob("*/token")]
    found: dict[str, dict[str, str]] = {}
    for path in target.glob("*.tar.gz"):
        with tarfile.open(path) as opened:
            content = {m.name: file.read() for m in opened if (file := opened.extractfile(m))}
        assert not [name for name, data in content.items() for secret in secrets if secret in data]
        found[path.name] = {name: data[:100_000].decode() for name, data in content.items()}
    scenario.result["bundles"] = found
    scenario.result["bundle files"] = sorted(path.name for path in target.iterdir())


async def checked(scenario: Scenario) -> None:
    """antctl's checks, with real Pods and packets. This cluster has no way out, and no kube-proxy."""
    variables = {"KUBECONFIG": str(scenario.cluster.kubeconfig), "PATH": "/usr/bin:/bin"}
    pods = asyncio.create_task(OrdinaryPods(scenario.kubelet, "antrea-test-").run())

    async def check(name: str, *words: str) -> None:
        done = await asyncio.to_thread(
            subprocess.run, [sys.executable, "-m", "antctl.main", "check", name, *words],
            env=variables, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False,
        )  # fmt: skip
        scenario.result[f"antctl check {name}"] = done.stdout + done.stderr

    some = ("--run", "^pod-to-pod|^ingress-deny|^ipsec", "--network-policy-delay", "1s")
    try:
        await asyncio.gather(check("cluster"), check("installation", *some))
    finally:
        pods.cancel()
        await asyncio.wait([pods])
    assert pods.cancelled(), pods.exception()
