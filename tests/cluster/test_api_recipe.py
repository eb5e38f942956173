"""The policies of "Allow the Kubernetes API" in docs/tasks/policies.md, with a real kube-apiserver."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import ip_network
from pathlib import Path

import pytest

from tests.cluster.cluster import Cluster
from tests.e2e.examples import API_ENDPOINTS, API_SERVICE, EXAMPLES
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800)]

IMAGE = "registry.k8s.io/e2e-test-images/agnhost:2.56"
PODS = ("web", "db")
# One line for each URL: the status of the response, or 000 if there is none.
REQUEST = (
    'for url in "$@"; do curl -sk --connect-timeout 3 -o /dev/null -w "%{http_code}\\n" "$url"; done; true'
)


@pytest.fixture
def shop(cluster: Cluster) -> Iterator[Cluster]:
    cluster.kubectl("create", "namespace", "shop")
    try:
        wait_until(lambda: "default" in cluster.kubectl("-n", "shop", "get", "serviceaccounts"))
        for name in PODS:
            cluster.kubectl("-n", "shop", "run", name, f"--image={IMAGE}", f"-l=app={name}", "--", "pause")
        cluster.kubectl("-n", "shop", "wait", "--for=condition=Ready", "--timeout=300s", "pod", "--all")
        yield cluster
    finally:
        cluster.kubectl("delete", "namespace", "shop")


def test_each_recipe_opens_the_api_and_the_cluster_ip_does_not(shop: Cluster) -> None:
    cluster_ip = shop.kubectl(
        "-n", "default", "get", "service", "kubernetes", "-o=jsonpath={.spec.clusterIP}"
    )
    found = json.loads(shop.kubectl("-n", "default", "get", "endpointslice", "kubernetes", "-o=json"))
    address, port = found["endpoints"][0]["addresses"][0], found["ports"][0]["port"]
    urls = [f"https://{cluster_ip}/version", f"https://{address}:{port}/version"]

    def answered(pod: str) -> list[bool]:
        output = shop.kubectl("-n", "shop", "exec", pod, "--", "sh", "-c", REQUEST, "sh", *urls)
        return [each != "000" for each in output.split()]

    def by_address(ip: str, number: int) -> str:
        return API_ENDPOINTS.replace("192.0.2.10/32", str(ip_network(ip))).replace("6443", str(number))

    @contextmanager
    def applied(policy: str, name: str) -> Iterator[None]:
        file = Path(shop.directory, f"{name}.yaml").resolve()
        file.write_text(policy)
        shop.kubectl("apply", "-f", file)
        yield
        shop.kubectl("delete", "-f", file)

    for name in PODS:
        wait_until(lambda name=name: answered(name), equals=[True, True])
    with applied(by_address(cluster_ip, 443), "mistake"):  # the only policy, so it is what isolates the Pod
        wait_until(lambda: answered("web"), equals=[False, False])
    with applied(EXAMPLES["dns"], "isolation"):
        for name in PODS:
            wait_until(lambda name=name: answered(name), equals=[False, False])
        with applied(API_SERVICE, "recipe"):
            wait_until(lambda: answered("web"), equals=[True, False])
            assert answered("db") == [False, False]
        with applied(by_address(address, port), "recipe"):
            wait_until(lambda: answered("web"), equals=[True, True])
            assert answered("db") == [False, False]
