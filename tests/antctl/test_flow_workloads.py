"""Suggested selectors survive a workload's next release, and match no other known Pod."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from antctl.flows.workloads import Workloads
from antctl.ui.whatif.drafts import allowing
from apis.kubernetes.core import Pod
from computation.reachability.ends import Traffic

WEB, OLD_WEB, JOB = "web-7d4b9c8f5-x2x9k", "web-5f6c7d8b9-b5zzq", "report-29123456-x2x9k"
RUN = "job-name=report-29123456 controller-uid=0b5e3c1a-7f"


def labels(text: str) -> dict[str, str]:
    return dict(each.split("=") for each in text.split())


def owner(name: str, selector: str, more: str = "") -> dict[str, Any]:
    template = {"metadata": {"labels": labels(f"{selector} {more}")}}
    spec = {"selector": {"matchLabels": labels(selector)}, "template": template}
    return {"metadata": {"name": name, "namespace": "shop"}, "spec": spec}


def selectors(pods: dict[str, str], *owners: dict[str, Any]) -> list[str | None]:
    known = [(name, labels(text)) for name, text in pods.items()]
    workloads = Workloads("shop", known, owners)
    return [(found := workloads.find(*each)) and str(found).removeprefix("shop/") for each in known]


@pytest.mark.parametrize(
    "label",
    [
        "pod-template-hash=abc",
        "version=blue",
        "chart=web",
        "release=1.4.2",
        "tags.datadoghq.com/version=new",
        "gitCommit=abc",
        "skaffold.dev/run-id=0b5e3c1a-7f3d-4c1e-9a55-3d2f1c0b9e77",
        "deployed=2026-12-01",
        "name=report-29123456",
        "pipeline=4711",
        "security.istio.io/tlsMode=istio",
        "app.kubernetes.io/managed-by=Helm",
        RUN,
        "",
    ],
)
def test_changing_and_shared_labels_never_identify_a_pod(label: str) -> None:
    assert selectors({WEB: f"service=web {label}"}) == ["{service=web}"]
    assert selectors({WEB: label}) == [None]


def test_unknown_labels_are_ignored_if_one_names_the_application() -> None:
    assert selectors({WEB: "app=web by=ann", OLD_WEB: "app=web by=bob"}) == ["{app=web}"] * 2


@pytest.mark.parametrize(("name", "pod"), [("web", WEB), ("web", "web-0"), ("w" * 60, "w" * 58 + "x2x9k")])
def test_the_owners_selector_takes_precedence(name: str, pod: str) -> None:
    pods = {pod: "unit=web app=spring-sale controller-revision-hash=a"}
    assert selectors(pods, owner(name, "unit=web")) == ["{unit=web}"]


def test_a_pod_does_not_get_the_selector_of_an_owner_whose_name_it_imitates() -> None:
    assert selectors({WEB: "run=stranger"}, owner("web", "app=web")) == ["{run=stranger}"]


def test_owners_with_one_selector_are_told_apart_also_when_scaled_to_zero() -> None:
    owners = owner("web", "app=shop", "by=ann component=web"), owner("worker", "app=shop", "component=worker")
    assert selectors({WEB: "app=shop by=ann component=web"}, *owners) == ["{app=shop,component=web}"]


def test_a_job_is_told_apart_from_the_deployment_whose_labels_it_has() -> None:
    pods = {WEB: "app=web", JOB: f"app=web {RUN}"}
    assert selectors(pods, owner("web", "app=web")) == ["{app=web,!job-name}", "{app=web,job-name}"]


def test_a_selector_excludes_no_label_that_one_of_its_own_pods_has() -> None:
    pods = {WEB: "app=web role=leader", OLD_WEB: "app=web", "canary": "app=web role=leader track=canary"}
    assert selectors(pods)[:2] == ["{app=web,!track}"] * 2


def test_the_ui_drafts_no_policy_for_a_pod_without_stable_labels() -> None:
    web, canary, db, job = pods = [
        msgspec.convert({"metadata": {"name": name, "namespace": "shop", "labels": labels(text)}}, Pod)
        for name, text in {
            WEB: "app=web version=v1",
            "c": "app=web track=c",
            "db": "app=db",
            JOB: RUN,
        }.items()
    ]
    draft = allowing(web, db, Traffic("TCP", 80), ["ingress"], pods)
    assert "key: track" in draft
    assert "version" not in draft
    assert allowing(job, canary, Traffic("TCP", 80), ["ingress"], pods) == ""
