"""The project's CustomResourceDefinitions in a test's cluster."""

from __future__ import annotations

from pathlib import Path

from tests.kubernetes.cluster import Cluster
from tests.openapi.recorded import Api
from tests.support.waiting import wait_until

CRDS = Path(__file__).parents[2] / "openapi" / "crds"


def install(cluster: Cluster) -> None:
    """Applies them as a user would, and waits until they and their roles are in force."""
    cluster.kubectl("apply", "-k", str(CRDS))
    cluster.kubectl("wait", "--for=condition=Established", "crd", "--all", "--timeout=60s")
    for role in ("view", "edit", "admin"):
        wait_until(
            lambda role=role: (
                "crd.antrea.io" in cluster.kubectl("get", "clusterrole", role, "-o", "json").stdout
            )
        )


def connect(cluster: Cluster) -> Api:
    """Close it."""
    tls = cluster.kube.endpoint.tls
    assert tls is not None
    return Api("127.0.0.1", cluster.port, tls)
