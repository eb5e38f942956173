"""deploy/base/webhooks.yaml names the webhooks that the controller serves, and no others."""

from __future__ import annotations

from typing import Any

import yaml

from controller.core.admission.webhooks import unauthenticated_paths
from controller.registry import FEATURES
from runtime.features import GATES
from tests.controller.admission.replay import webhooks
from tests.controller.control_plane import PROJECT

OPEN_PATHS = unauthenticated_paths(FEATURES)
# Served, but not called unless the cluster's administrator asks for it, or by manifests of old.
NOT_CALLED = {"/mutate/namespace", "/mutate/anp", "/validate/stored-only"}
ONLY_WARNS = ("externalnode.antrea.io", "featuregatevalidator.antrea.io")  # of objects that nothing acts on


def hooks(name: str) -> list[dict[str, Any]]:
    text = (PROJECT / "deploy" / name).read_text()
    documents = list(yaml.safe_load_all(text))
    for document in documents:
        assert document["metadata"]["labels"] == {"app": "antrea", "served-by": "antrea-controller"}
    return [hook for document in documents for hook in document["webhooks"]]


async def test_every_path_that_is_called_is_served_and_open() -> None:
    called = {hook["clientConfig"]["service"]["path"] for hook in hooks("base/webhooks.yaml")}
    async with webhooks(
        dict.fromkeys((gate.name for gate in GATES.values() if not gate.locked), True)
    ) as served:
        assert called == set(served.admission_paths) - NOT_CALLED
        assert set(served.admission_paths) <= OPEN_PATHS
        assert served.server.always_allow >= OPEN_PATHS
    assert called <= OPEN_PATHS


# webhook, path, first letters of the operations, scope (n: namespaced), version and resource; the group is
# crd.antrea.io where none is named
CALLED = """
acnpmutator                      /mutate/acnp                       CU   -  v1beta1/clusternetworkpolicies
annpmutator                      /mutate/annp                       CU   n  v1beta1/networkpolicies
tiervalidator                    /validate/tier                     CUD  -  v1beta1/tiers
acnpvalidator                    /validate/acnp                     CU   -  v1beta1/clusternetworkpolicies
annpvalidator                    /validate/annp                     CU   n  v1beta1/networkpolicies
clustergroupvalidator            /validate/clustergroup             CU   -  v1beta1/clustergroups
groupvalidator                   /validate/group                    CU   n  v1beta1/groups
externalippoolvalidator          /validate/externalippool           CU   -  v1beta1/externalippools
egressvalidator                  /validate/egress                   CU   -  v1beta1/egresses
ippoolvalidator                  /validate/ippool                   CUD  -  v1beta1/ippools
supportbundlecollectionvalidator /validate/supportbundlecollection  CUD  -  v1alpha1/supportbundlecollections
packetcapturevalidator           /validate/packetcapture            CU   -  v1alpha1/packetcaptures
traceflowvalidator               /validate/traceflow                CU   -  v1beta1/traceflows
cnpvalidator                     /validate/cnp  C  -  policy.networking.k8s.io/v1alpha2/clusternetworkpolicies
antreanodeconfigvalidator        /validate/antreanodeconfig         CU   -  v1alpha1/antreanodeconfigs
namelabelmutator                 /mutate/namespace                  CU   -  /v1/namespaces
"""


def test_who_only_warns_refuses_nothing() -> None:
    found = [hook["failurePolicy"] for hook in hooks("base/webhooks.yaml") if hook["name"] in ONLY_WARNS]
    assert found == ["Ignore", "Ignore"]


def test_each_webhook_is_called_as_antrea_has_it() -> None:
    found = []
    for hook in [*hooks("base/webhooks.yaml"), *hooks("components/namespace-label/webhook.yaml")]:
        if hook["name"] in (
            *ONLY_WARNS,
            "enforcementvalidator.antrea.io",
            "sizevalidator.antrea.io",
            "packetcapturenodevalidator.antrea.io",
        ):  # upstream has none
            continue
        [rule] = hook.pop("rules")
        [group], [version], [resource] = rule["apiGroups"], rule["apiVersions"], rule["resources"]
        name, service = hook.pop("name"), hook.pop("clientConfig")["service"]
        assert (service["name"], service["namespace"]) == ("antrea", "kube-system")
        found.append(
            [
                name.removesuffix(".antrea.io"),
                service["path"],
                "".join(operation[0] for operation in rule["operations"]),
                {"Namespaced": "n", "Cluster": "-"}[rule["scope"]],
                f"{group}/{version}/{resource}".removeprefix("crd.antrea.io/"),
            ]
        )
        # Nothing else, so the rest is Kubernetes' default: a webhook that fails refuses the write.
        assert hook == {
            "admissionReviewVersions": ["v1", "v1beta1"],
            "sideEffects": "None",
            "timeoutSeconds": 5,
        }
    assert found == [line.split() for line in CALLED.strip().splitlines()]
