"""kustomize, Helm and antctl install the same multi-cluster objects."""

from __future__ import annotations

import pytest
import yaml

from antctl.kube.manifests import to_yaml
from antctl.multicluster import manifests
from tests.deploy import helm
from tests.deploy.test_helm import essence, kustomized

pytestmark = pytest.mark.kubernetes
CONFIG, DEPLOYMENT = f"ConfigMap/{manifests.CONFIG_MAP}", "Deployment/antrea-mc-controller"


def comparable(objects: helm.Objects) -> helm.Objects:
    objects[CONFIG]["data"] = yaml.safe_load(objects[CONFIG]["data"][manifests.CONFIG_FILE])
    (container,) = objects[DEPLOYMENT]["spec"]["template"]["spec"]["containers"]
    container["image"] = container["image"].removesuffix(":latest")
    return {name: essence(each) for name, each in objects.items() if each["kind"] != "Namespace"}


def chart(namespace: str, settings: str) -> helm.Objects:
    text = helm.run("template", "-n", namespace, helm.CHARTS / "antrea-multicluster", f"--set={settings}")
    return comparable(helm.objects(text))


@pytest.mark.parametrize("role", manifests.ROLES)
def test_the_three_installers_agree(role: str) -> None:
    expected = comparable(kustomized(manifests.DIRECTORY / role, crds=True))
    assert chart(expected[DEPLOYMENT]["metadata"]["namespace"], f"role={role}") == expected
    assert comparable(helm.objects(to_yaml(manifests.crds(role) + manifests.objects(role)))) == expected


def test_a_second_leader_shares_no_object_with_the_first() -> None:
    second = chart("no", "role=leader,crds.install=false")
    assert second == comparable(helm.objects(to_yaml(manifests.objects("leader", "no"))))
    assert "antrea-multicluster" not in str(second)
    assert all(o["metadata"].get("namespace") == "no" or "/no-" in name for name, o in second.items())


def test_values_reach_the_configuration_and_the_pod() -> None:
    ports = "webhook.port=9444,health.healthProbeBindAddress=:8081"
    found = chart("kube-system", f"crds.install=false,podCIDRs={{10.1.0.0/16}},image.tag=7,{ports}")
    assert found[CONFIG]["data"]["podCIDRs"] == ["10.1.0.0/16"]
    (container,) = found[DEPLOYMENT]["spec"]["template"]["spec"]["containers"]
    assert [port["containerPort"] for port in container["ports"]] == [9444, 8081]
    assert container["image"] == "antrea-py:7"


@pytest.mark.parametrize(("settings", "error"), [("role=hub", "role"), ("role=both", "two Namespaces")])
def test_invalid_values_are_rejected(settings: str, error: str) -> None:
    with pytest.raises(helm.Refused, match=error):
        chart("antrea-multicluster", settings)
