"""Look up Pod labels and Service endpoints for flows, as far as the user may read them."""

from __future__ import annotations

import time
from typing import Any
from urllib.parse import quote

import msgspec

from antctl.api.session import Session, refusal
from antctl.errors import CommandError
from antctl.output import decode
from apis.flow.record import Flow

FRESH = 30.0  # seconds for which a list is used
Object = dict[str, Any]
Labels = dict[str, str]


def labels_of(pod: Object) -> Labels:
    return pod["metadata"].get("labels") or {}


class Cluster:
    """Looks up Pods and Services for flows. All methods raise CommandError."""

    def __init__(self, session: Session) -> None:
        self.forbidden: set[str] = set()
        self._session = session
        self._lists: dict[tuple[str, str], tuple[float, dict[str, Object]]] = {}

    def items(
        self, plural: str, namespace: str, api: str = "/api/v1", optional: bool = False
    ) -> list[Object]:
        """List a resource. If that is forbidden, return no items and record it in ``forbidden``.

        With ``optional``, a resource that the server does not have is treated the same way.
        """
        path = f"{api}/namespaces/{quote(namespace, safe='')}/{plural}" if namespace else f"{api}/{plural}"
        answer = self._session.request(path)
        if answer.status == 403 or (optional and answer.status == 404):
            self.forbidden.add(f"{plural} in {namespace or 'all Namespaces'}")
            return []
        if answer.status >= 400:
            raise CommandError(f"{plural} cannot be listed: {refusal(path, answer)}")
        return decode(answer.body).get("items") or []

    def named(self, plural: str, namespace: str) -> dict[str, Object]:
        key = plural, namespace
        if key not in self._lists or time.monotonic() - self._lists[key][0] > FRESH:
            found = {each["metadata"]["name"]: each for each in self.items(plural, namespace)}
            self._lists[key] = time.monotonic(), found
        return self._lists[key][1]

    def owners(self, namespace: str) -> list[Object]:
        """List the workloads that have an immutable selector, as far as they are served and readable."""
        quiet = Cluster(self._session)  # Pod labels can stand in, so nothing is recorded as forbidden
        return [
            each
            for plural in ("deployments", "statefulsets", "daemonsets")
            for each in quiet.items(plural, namespace, "/apis/apps/v1", optional=True)
        ]

    def labels(self, flow: Flow, end: str) -> Labels | None:
        """Return the labels of a flow's source or destination Pod.

        If the Pod is gone, use the labels in the flow record, or else those of the Pod that replaced it.
        """
        name = getattr(flow, f"{end}_pod_name")
        pods = self.named("pods", getattr(flow, f"{end}_pod_namespace"))
        if name in pods:
            return labels_of(pods[name])
        try:
            return msgspec.json.decode(getattr(flow, f"{end}_pod_labels"), type=Labels)
        except msgspec.DecodeError:
            siblings = (pod for pod in pods.values() if pod["metadata"].get("generateName") == name[:-5])
            return next(map(labels_of, siblings), None)

    def endpoints(self, service_port: str) -> list[tuple[Object, int]]:
        """The Pods behind ``namespace/name:port``, each with the port on which it is reached."""
        service, _, port_name = service_port.partition(":")
        namespace, _, name = service.partition("/")
        spec = self.named("services", namespace).get(name, {}).get("spec", {})
        port = next((each for each in spec.get("ports") or () if each.get("name", "") == port_name), None)
        if port is None or not spec.get("selector"):
            return []
        return [
            (pod, number)
            for pod in self.named("pods", namespace).values()
            if spec["selector"].items() <= labels_of(pod).items()
            and (number := _number(pod, port.get("targetPort") or port["port"]))
        ]


def _number(pod: Object, port: int | str) -> int:
    if isinstance(port, int):
        return port
    sidecars = [
        each for each in pod["spec"].get("initContainers") or () if each.get("restartPolicy") == "Always"
    ]
    containers = [*pod["spec"]["containers"], *sidecars]
    declared = (each for container in containers for each in container.get("ports") or ())
    return next((each["containerPort"] for each in declared if each.get("name") == port), 0)
