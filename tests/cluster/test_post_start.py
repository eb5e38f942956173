"""Rules select a Pod whose postStart hook keeps a real kubelet from reporting its address."""

from __future__ import annotations

import json
import re

import pytest

from tests.cluster.installation import MANIFESTS
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800)]

# Reports its first attempt at vault to db, and then blocks until vault answers.
HOOK = """
curl -s -m 5 "http://$2:8080/" && result=passed || result=denied
curl -s -m 60 "http://$1:8080/echo?msg=vault-$result"
until curl -s -m 2 "http://$2:8080/"; do sleep 1; done
"""


@pytest.fixture
def kubectl(cluster):
    cluster.kubectl("apply", "-f", MANIFESTS / "hooked.yaml")
    yield lambda *arguments: cluster.kubectl("-n", "hooked", *arguments)
    cluster.kubectl("delete", "namespace", "hooked", "--wait=false")


def test_rules_deny_and_admit_a_pod_during_its_post_start_hook(kubectl):
    def address(pod):
        return kubectl("get", "pod", pod, "-o", "jsonpath={.status.podIP}")

    kubectl("wait", "--timeout=300s", "--for=condition=Ready", "pod/db", "pod/vault")
    kubectl("wait", "--timeout=300s", "--for=jsonpath={.status.phase}=Realized", "annp/vault")
    servers = [f"[{ip}]" if ":" in ip else ip for ip in map(address, ("db", "vault"))]
    image = kubectl("get", "pod", "db", "-o", "jsonpath={.spec.containers[0].image}")
    hook = {"postStart": {"exec": {"command": ["sh", "-c", HOOK, "sh", *servers]}}}
    container = {"name": "job", "image": image, "args": ["pause"], "lifecycle": hook}
    spec = {"nodeName": "node-1", "terminationGracePeriodSeconds": 1, "containers": [container]}
    kubectl(
        "run", "job", f"--image={image}", "--labels=role=job", f"--overrides={json.dumps({'spec': spec})}"
    )

    reports = wait_until(lambda: re.findall(r"vault-(\w+)", kubectl("logs", "db")), "db admits the job")
    assert (reports, address("job")) == (["denied"], "")

    kubectl("delete", "annp", "vault")
    kubectl("wait", "--timeout=300s", "--for=condition=Ready", "pod/job")
