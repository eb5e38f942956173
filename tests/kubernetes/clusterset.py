"""One real control plane as a ClusterSet's leader and member, with the manifests' RBAC and webhooks."""

from __future__ import annotations

import io
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import ExitStack, asynccontextmanager, redirect_stderr, redirect_stdout
from pathlib import Path

import yaml

from antctl import main
from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.kube.client import Kube, Object, path_of
from antctl.multicluster import settings
from apis.multicluster.names import CONTROLLER, LEADER_NAMESPACE
from client.endpoint import Endpoint
from lab.ports import reserve
from tests.docs.pages import ROOT
from tests.kubernetes.accounts import kubernetes_api
from tests.kubernetes.cluster import Cluster, running
from tests.support import periods
from tests.support.waiting import eventually

WEBHOOKS = "/apis/admissionregistration.k8s.io/v1/{}webhookconfigurations"
SETTINGS = "--set enableStretchedNetworkPolicy=true --set podCIDRs=10.10.0.0/16"


class Site:
    def __init__(self, cluster: Cluster, cleanup: ExitStack) -> None:
        self.cluster, self.cleanup = cluster, cleanup
        self.kube = Kube(Session(Mode("controller", False), str(cluster.kubeconfig)))
        self.controllers: dict[str, subprocess.Popen[bytes]] = {}

    def mc(self, command: str, status: int = 0) -> str:
        """Run ``antctl mc``, check its exit status, and return its output."""
        with redirect_stdout(io.StringIO()) as output, redirect_stderr(output):
            actual = main.run(["antctl", "mc", *command.split(), "-k", str(self.cluster.kubeconfig)])
        assert actual == status, output.getvalue()
        return output.getvalue()

    async def account(self, name: str, namespace: str = LEADER_NAMESPACE, pod: str = "") -> Endpoint:
        return kubernetes_api(self.cluster, await self.cluster.token(namespace, name, pod=pod))

    def send(
        self, caller: Endpoint | None, method: str, obj: Object, subresource: str = "", **query: str
    ) -> str:
        """Create, patch or delete an object. Return "allowed", or the error's code and message."""
        path = path_of(obj)
        response = self.kube.session.request(
            path.rpartition("/")[0] if method == "POST" else path + subresource,
            query,
            method=method,
            body=None if method == "DELETE" else obj,
            endpoint=caller,
            content_type="application/merge-patch+json" if method == "PATCH" else "application/json",
        )
        return (
            "allowed"
            if response.status < 400
            else f"{response.status} {yaml.safe_load(response.text)['message']}"
        )

    async def create(self, obj: Object, caller: Endpoint | None = None) -> None:
        """Retry, because new CRDs, roles and webhook certificates take effect with a delay."""

        def attempt() -> None:
            result = self.send(caller, "POST", obj)
            assert result == "allowed", result

        await eventually(attempt, equals=None, ignoring=AssertionError)

    async def create_admin(self, account: Object) -> None:
        """Create a ServiceAccount that only the webhooks restrict."""
        user = "system:serviceaccount:{namespace}:{name}".format_map(account["metadata"])
        binding = {
            "metadata": {"generateName": "admin-"},
            "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
            "subjects": [{"kind": "User", "name": user}],
        }
        self.kube.create("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding)
        await self.create(account)

        def is_authorized() -> None:
            review = {"spec": {"user": user, "resourceAttributes": {"verb": "*", "resource": "*"}}}
            assert self.kube.create("/apis/authorization.k8s.io/v1/subjectaccessreviews", review)["status"][
                "allowed"
            ]

        await eventually(is_authorized, equals=None, ignoring=AssertionError)

    async def start(self, role: str, namespace: str, program: Sequence[str] = ()) -> None:
        """Run a deployed controller on loopback, as its ServiceAccount. ``program`` replaces ours."""
        port, directory = reserve(), self.cluster.directory
        self._redirect_webhooks(namespace, port)
        config = settings.read(self.kube, namespace) | {
            "webhook": {"host": "127.0.0.1", "port": port},
            "health": {"healthProbeBindAddress": f"127.0.0.1:{reserve()}"},
            **periods.CONTROLLER,
        }
        (directory / f"{role}.yaml").write_text(yaml.safe_dump(config))
        kubeconfig = (await self.cluster.account(CONTROLLER, namespace)).rename(
            directory / f"{role}.kubeconfig"
        )
        ours = [sys.executable, "-m", "multicluster.main", f"--kubeconfig={kubeconfig}"]
        self.controllers[role] = process = subprocess.Popen(  # noqa: ASYNC220
            [*(program or ours), role, f"--config={directory}/{role}.yaml"],
            env=os.environ | {"POD_NAMESPACE": namespace, "KUBECONFIG": str(kubeconfig)},
            stderr=self.cleanup.enter_context((directory / f"{role}.log").open("a")),
            cwd=ROOT,
        )
        self.cleanup.enter_context(process)
        self.cleanup.callback(process.kill)
        probe = {
            "apiVersion": "multicluster.crd.antrea.io/v1alpha2",
            "kind": "ClusterSet",
            "metadata": {"name": "probe", "namespace": namespace},
            "spec": {"clusterID": "a", "leaders": [{"clusterID": "a"}]},
        }

        def serves_webhooks() -> None:
            if process.poll() is not None:
                raise RuntimeError(self.cluster.log(role))
            result = self.send(None, "POST", probe, dryRun="All")
            assert result.startswith(("allowed", "412")), result + self.cluster.log(role)

        await eventually(serves_webhooks, equals=None, ignoring=AssertionError)

    def _redirect_webhooks(self, namespace: str, port: int) -> None:
        service = f"/api/v1/namespaces/{namespace}/services/antrea-mc-webhook-service"
        self.kube.patch(service, {"spec": {"type": "ExternalName", "externalName": "localhost"}})
        for collection in map(WEBHOOKS.format, ("mutating", "validating")):
            for each in self.kube.items(collection):
                for webhook in each.get("webhooks", ()):
                    if webhook["clientConfig"]["service"]["namespace"] == namespace:
                        webhook["clientConfig"]["service"]["port"] = port
                self.kube.patch(
                    f"{collection}/{each['metadata']['name']}", {"webhooks": each.get("webhooks")}
                )

    def join_file(self, member: str) -> Path:
        """Create a member's token, and return the file with which it joins."""
        self.mc(f"create membertoken {member} --cluster-id {member} -n {LEADER_NAMESPACE}")
        path = self.cluster.directory / f"{member}.yaml"
        path.write_text(self.mc(f"get joinconfig --member-token {member} -n {LEADER_NAMESPACE}"))
        return path


@asynccontextmanager
async def running_site(directory: Path) -> AsyncIterator[Site]:
    controllers = ("serviceaccount-controller", "serviceaccount-token-controller")
    async with running(directory, controllers=controllers) as cluster:
        with ExitStack() as cleanup:
            site = Site(cluster, cleanup)
            for name in ("tiers", "clusternetworkpolicies", "antreaagentinfos"):
                site.kube.apply(yaml.load((ROOT / f"openapi/crds/{name}.yaml").read_text(), yaml.CSafeLoader))
            yield site
