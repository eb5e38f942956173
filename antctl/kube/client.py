"""Read and write Kubernetes objects of any kind."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from antctl.api.session import Session, status_message
from antctl.errors import CommandError, Conflict, Forbidden, ServerFailure
from antctl.output import decode
from apis.kubernetes import webhooks
from runtime.interrupts import pause
from runtime.text import abbreviate as abbreviate

Object = dict[str, Any]
Progress = Callable[[str], None]

NAMESPACE = "kube-system"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
AGENT = f"/apis/apps/v1/namespaces/{NAMESPACE}/daemonsets/antrea-agent"
OVS = f"/apis/apps/v1/namespaces/{NAMESPACE}/daemonsets/antrea-ovs"
BGP = f"/apis/apps/v1/namespaces/{NAMESPACE}/daemonsets/antrea-bgp"
NFT_OWNER = f"/apis/apps/v1/namespaces/{NAMESPACE}/daemonsets/antrea-nftables"
SURICATA = f"/apis/apps/v1/namespaces/{NAMESPACE}/daemonsets/antrea-suricata"
CONTROLLER = f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments/antrea-controller"
AGGREGATOR = "/apis/apps/v1/namespaces/flow-aggregator/deployments/flow-aggregator"
DAEMON_SETS = (AGENT, OVS, BGP, NFT_OWNER, SURICATA)
WORKLOADS = (CONTROLLER, *DAEMON_SETS, AGGREGATOR)
CONFIG = f"{CORE}/configmaps/antrea-config"
AGGREGATOR_CONFIG = "/api/v1/namespaces/flow-aggregator/configmaps/flow-aggregator-configmap"
CHECKSUM = "antrea.io/config-checksum"  # on a Pod template, so that a changed file restarts the Pods

OLDEST_KUBERNETES = (1, 23)
REQUEST_TIMEOUT = 60.0  # seconds
POLL_INTERVAL = 2.0
_ATTEMPTS = 10
_MANAGER = {"fieldManager": "antctl"}


def name_of(obj: Object) -> str:
    return str(obj["metadata"]["name"])


def annotation(obj: Object, key: str) -> str:
    return str((obj["metadata"].get("annotations") or {}).get(key, ""))


def condition(obj: Object, kind: str) -> Object:
    """Return a status condition, or an empty one."""
    return next((each for each in obj.get("status", {}).get("conditions") or () if each["type"] == kind), {})


def containers(workload: Object) -> list[Object]:
    """Return a workload's containers, followed by its init containers."""
    pod = workload["spec"]["template"]["spec"]
    return [*pod["containers"], *pod.get("initContainers", ())]


def path_of(obj: Object) -> str:
    """Return the API path of an object of a built-in kind."""
    version, kind = obj["apiVersion"], obj["kind"].lower()
    plural = (
        f"{kind[:-1]}ies"
        if kind.endswith(("cy", "ty"))
        else f"{kind}es"
        if kind.endswith("s")
        else f"{kind}s"
    )
    scope = f"/namespaces/{namespace}" if (namespace := obj["metadata"].get("namespace")) else ""
    return f"/{'apis' if '/' in version else 'api'}/{version}{scope}/{plural}/{quote(name_of(obj), safe=':')}"


def poll(done: Callable[[], bool], timeout: float, interval: float | None = None) -> bool:
    """Return whether ``done`` became true within ``timeout`` seconds. It is called at least once."""
    deadline = time.monotonic() + timeout
    while not done():
        if time.monotonic() >= deadline:
            return False
        pause(interval or POLL_INTERVAL)
    return True


@dataclass(frozen=True, slots=True)
class Kube:
    """All methods raise CommandError."""

    session: Session
    before_write: Callable[[], None] = lambda: None  # raises to prevent the write

    def get(self, path: str, **query: str) -> Object:
        """Return an object, or an empty one if it does not exist."""
        return self._request("GET", path, query)

    def items(self, path: str, **query: str) -> list[Object]:
        return self.get(path, **query).get("items") or []

    def linux_nodes(self) -> list[Object]:
        nodes = self.items("/api/v1/nodes")
        return [n for n in nodes if n["metadata"].get("labels", {}).get("kubernetes.io/os") != "windows"]

    def create(self, collection: str, obj: Object) -> Object:
        return self._request("POST", collection, _MANAGER, obj)

    def apply(self, obj: Object, **query: str) -> None:
        """Use server-side apply, which keeps the fields that only other writers set, such as caBundle."""
        if obj["kind"] in webhooks.KINDS and (patch := webhooks.removal_patch(self.get(path_of(obj)), obj)):
            self._request("PATCH", path_of(obj), query | _MANAGER, patch, "application/json-patch+json")
        query |= {"force": "true", **_MANAGER}
        self._request("PATCH", path_of(obj), query, obj, "application/apply-patch+yaml")

    def patch(self, path: str, patch: Object | list[Object], *, strategic: bool = False) -> Object:
        """Send a merge patch, or a JSON patch if it is a list. Return the changed object."""
        kind = "json" if isinstance(patch, list) else "strategic-merge" if strategic else "merge"
        return self._request("PATCH", path, _MANAGER, patch, f"application/{kind}-patch+json")

    def evict(self, pod: Object) -> str:
        """Evict a Pod. Return the reason if its PodDisruptionBudget prevents that for now."""
        self.before_write()
        metadata = {key: pod["metadata"][key] for key in ("name", "namespace")}
        path = "/api/v1/namespaces/{namespace}/pods/{name}/eviction".format(**metadata)
        options = {"preconditions": {"uid": pod["metadata"]["uid"]}}
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata, "deleteOptions": options}
        response = self.session.request(path, method="POST", body=body, silence=REQUEST_TIMEOUT)
        if response.status == 429:
            return status_message(response)
        if response.status >= 400 and response.status not in (404, 409):  # it is gone, or was replaced
            raise CommandError(f"POST {path} failed: {status_message(response)}")
        return ""

    def replace(self, obj: Object, **query: str) -> None:
        self._request("PUT", path_of(obj), query | _MANAGER, obj)

    def delete(self, path: str, **query: str) -> bool:
        """Delete an object or a collection, and return whether it existed."""
        return bool(self._request("DELETE", path, query))

    def _request(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        body: Object | list[Object] | None = None,
        content_type: str = "application/json",
    ) -> Object:
        if method != "GET":
            self.before_write()
        for _ in range(_ATTEMPTS):
            response = self.session.request(
                path, query, method=method, body=body, silence=REQUEST_TIMEOUT, content_type=content_type
            )
            if response.status != 429:  # the server is busy, or still filling the cache of a new CRD
                break
            time.sleep(1)
        if response.status == 404 and body is None:
            return {}
        if response.status == 403:
            raise Forbidden(status_message(response))
        if response.status >= 400:
            error = (
                ServerFailure
                if response.status >= 500
                else Conflict
                if response.status == 409
                else CommandError
            )
            raise error(f"{method} {path} failed: {status_message(response)}")
        return dict(decode(response.body))
