"""The containers keep exactly the privileges that the manual documents. tests/kernel runs them with those."""

from __future__ import annotations

import re

import pytest

from tests.deploy.image import ROOT
from tests.deploy.test_helm import kustomized, rendered
from tests.docs.pages import DOCS

pytestmark = pytest.mark.kubernetes


def test_every_privilege_is_documented() -> None:
    kept = set()
    overlays = ("bgp", "ipsec", "network-policy-only", "userspace-datapath")  # those that add a container
    others = ("flow-aggregator", "multicluster/member", "components/nftables-owner", "components/suricata")
    for directory in (*others, *(f"overlays/{name}" for name in overlays)):
        for document in kustomized(ROOT / "deploy" / directory).values():
            pod = document.get("spec", {}).get("template", {}).get("spec", {})
            for container in (*pod.get("initContainers", ()), *pod.get("containers", ())):
                name, context = (
                    container["name"],
                    pod.get("securityContext", {}) | container["securityContext"],
                )
                if context.get("privileged"):
                    kept.add((name, "privileged"))
                    continue
                assert context["capabilities"]["drop"] == ["ALL"], name
                kept |= {(name, each) for each in context["capabilities"].get("add", ["nothing"])}
                if document["kind"] == "Deployment":
                    assert context["seccompProfile"] == {"type": "RuntimeDefault"}
                    assert (context["readOnlyRootFilesystem"], context["allowPrivilegeEscalation"]) == (
                        True,
                        False,
                    )
    assert kept == set(
        re.findall(r"(?m)^\| `([\w-]+)` \| `?(\w+)", (DOCS / "reference/privileges.md").read_text())
    )


def test_upstreams_capability_list_keeps_the_runtimes_defaults() -> None:
    found = rendered("agent.installCNI.securityContext.capabilities={SYS_MODULE}")
    (installer,) = found["DaemonSet/antrea-agent"]["spec"]["template"]["spec"]["initContainers"]
    assert installer["securityContext"] == {"capabilities": {"add": ["SYS_MODULE"]}}
