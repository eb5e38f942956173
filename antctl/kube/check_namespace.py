"""A temporary Namespace with Pods that run checks.

A check's result is its Pod's exit status and, on failure, its output. Both are in the Pod's status, so no
right to exec or to read logs is needed. The Namespace is also deleted on Ctrl-C, SIGTERM and SIGHUP.
"""

from __future__ import annotations

import secrets
import string
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from types import TracebackType
from typing import Any

from antctl.api.session import Session, status_message
from antctl.errors import CommandError
from antctl.output import decode
from runtime.interrupts import pause, signals_ignored

PATIENCE = 60.0  # seconds for a Pod to get ready, or to end, and for the Namespace to go
PERIOD = 0.3
HURRY = 5.0  # seconds for deleting the Namespace after an interrupt
CONTROL_PLANE = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master")
_LABELS = {"app": "antrea", "component": "installation-checker"}
_RESTRICTED = {
    "runAsNonRoot": True,
    "runAsUser": 65532,
    "allowPrivilegeEscalation": False,
    "readOnlyRootFilesystem": True,
    "capabilities": {"drop": ["ALL"]},
    "seccompProfile": {"type": "RuntimeDefault"},
}
_TCP_SERVER = """
import socket, sys
dual = socket.has_dualstack_ipv6()
family = socket.AF_INET6 if dual else socket.AF_INET
servers = [socket.create_server(("", int(p)), family=family, dualstack_ipv6=dual) for p in sys.argv[1:]]
while True:
    servers[0].accept()[0].close()
"""

Object = dict[str, Any]


def tcp_server(port: int, *others: int) -> list[str]:
    """Return a command that accepts and closes connections in each IP family. ``others`` only listen."""
    return ["python3", "-c", _TCP_SERVER, *map(str, (port, *others))]


@dataclass(frozen=True, slots=True)
class Ended:
    """A command's result. ``output`` is available only if the status is not 0."""

    status: int
    output: str


@dataclass(slots=True)
class CheckNamespace:
    """A context manager that creates and deletes the Namespace. Raises CommandError if creation fails."""

    session: Session
    image: str
    say: Callable[[str], None]
    name: str = field(
        default_factory=lambda: (
            "antrea-test-" + "".join(secrets.choice(string.ascii_lowercase) for _ in range(5))
        )
    )
    timeout: float = PATIENCE  # seconds for a Pod to become ready or to end
    restricted: bool = False  # whether the Pods meet the Pod Security Standard of that name

    def __enter__(self) -> CheckNamespace:
        self.say(f"Creating Namespace {self.name}")
        # The checks of Nodes use their network and files, which Pod security would refuse by default.
        level = "restricted" if self.restricted else "privileged"
        metadata = {"name": self.name, "labels": labels(level)}
        made = False
        try:
            self._ask("POST", "/api/v1/namespaces", {"metadata": metadata})
            made = True
            account = f"/api/v1/namespaces/{self.name}/serviceaccounts/default"
            self._until(lambda: self._there(account), "Kubernetes makes the ServiceAccount of the Namespace")
        except BaseException as error:
            if made or not isinstance(error, CommandError):  # else there is none
                self._remove(error)
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._remove(error)

    def _remove(self, error: BaseException | None) -> None:
        """Delete the Namespace. A failure to do so does not change the checks' result."""
        path = f"/api/v1/namespaces/{self.name}"
        self._say_if_possible(f"Deleting Namespace {self.name}")
        try:
            if isinstance(error, KeyboardInterrupt | SystemExit):
                self._remove_in_haste(path)
                return
            try:
                self._ask("DELETE", path)
                self._until(lambda: not self._there(path), "it is gone")
            except (KeyboardInterrupt, SystemExit):
                self._remove_in_haste(path)
                raise
        except CommandError as reason:
            self._say_if_possible(f"The Namespace {self.name} is still there: {reason}")

    def _remove_in_haste(self, path: str) -> None:
        """After an interrupt, request the deletion without waiting for it. Raises CommandError."""
        with signals_ignored():
            self.session.timeout = HURRY
            self._ask("DELETE", path)

    def _say_if_possible(self, text: str) -> None:
        with suppress(OSError):  # the output may be closed
            self.say(text)

    def create(self, plural: str, document: Object, group: str = "/api/v1") -> Callable[[], None]:
        """Create an object in the Namespace, and return a function that deletes it. Raises CommandError."""
        path = f"{group}/namespaces/{self.name}/{plural}"
        made = self._ask("POST", path, document)["metadata"]["name"]

        def delete() -> None:
            self._ask("DELETE", f"{path}/{made}")

        return delete

    def serve(self, name: str, command: Sequence[str], port: int, **spec: Any) -> Object:
        """Start a Pod that listens on a TCP port, and return it once it is ready. Raises CommandError."""
        probe = {"tcpSocket": {"port": port}, "periodSeconds": 1}
        more = {"ports": [{"containerPort": port}], "readinessProbe": probe}
        self._start(name, name, command, more, spec)
        return self._until_pod(name, _is_ready, "is not ready")

    def run(self, name: str, command: Sequence[str], mounts: Sequence[str] = (), **spec: Any) -> Ended:
        """Run a command to completion in a new Pod. Raises CommandError if it does not finish.

        ``mounts`` are directories of the Node that the command needs to read.
        """
        volumes = [{"name": f"v{i}", "hostPath": {"path": path}} for i, path in enumerate(mounts)]
        places = [{"name": f"v{i}", "mountPath": path, "readOnly": True} for i, path in enumerate(mounts)]
        if mounts:
            spec["securityContext"] = {"seLinuxOptions": {"type": "spc_t"}}
        unique = f"{name}-{secrets.token_hex(3)}"
        self._start(unique, name, command, {"volumeMounts": places}, {"volumes": volumes, **spec})
        pod = self._until_pod(
            unique, lambda pod: pod["status"].get("phase") in ("Succeeded", "Failed"), "does not end"
        )
        for status in pod["status"].get("containerStatuses") or ():
            if ended := status.get("state", {}).get("terminated"):
                return Ended(int(ended.get("exitCode", 0)), (ended.get("message") or "").strip())
        raise CommandError(f"the Pod {unique} ended: {pod['status'].get('message', 'no reason given')}")

    def _start(self, name: str, label: str, command: Sequence[str], container: Object, spec: Object) -> None:
        main = {
            "name": "main",
            "image": self.image,
            "imagePullPolicy": "IfNotPresent",  # `latest` may lie on the Nodes and nowhere else
            "command": list(command),
            "terminationMessagePolicy": "FallbackToLogsOnError",
            **container,
        }
        if self.restricted:
            main["securityContext"] = _RESTRICTED
        tolerations = [{"key": key, "operator": "Exists", "effect": "NoSchedule"} for key in CONTROL_PLANE]
        document = {
            "metadata": {"name": name, "labels": {**_LABELS, "name": label}},
            "spec": {
                "containers": [main],
                "restartPolicy": "Never",
                "terminationGracePeriodSeconds": 0,
                "automountServiceAccountToken": False,
                "nodeSelector": {"kubernetes.io/os": "linux"},
                "tolerations": tolerations,
                **spec,
            },
        }
        self.create("pods", document)

    def _until_pod(self, name: str, done: Callable[[Object], bool], complaint: str) -> Object:
        deadline = time.monotonic() + self.timeout
        while True:
            pod = self._ask("GET", f"/api/v1/namespaces/{self.name}/pods/{name}")
            if done(pod):
                return pod
            if pod["status"].get("phase") == "Failed":
                raise CommandError(f"the Pod {name} has failed: {pod['status'].get('message') or _why(pod)}")
            if time.monotonic() > deadline:
                reason = _why(pod) + self._last_warning(name)
                raise CommandError(f"the Pod {name} {complaint} after {self.timeout:g} s: {reason}")
            pause(PERIOD)

    def _last_warning(self, pod: str) -> str:
        """Only Events have the errors of CNI plugins, and they are deleted with the Namespace."""
        query = {"fieldSelector": f"involvedObject.name={pod},type=Warning"}
        answer = self.session.request(f"/api/v1/namespaces/{self.name}/events", query)
        events = decode(answer.body).get("items") if answer.status < 400 else None
        return f" ({events[-1].get('message', '')})" if events else ""

    def _until(self, done: Callable[[], bool], what: str) -> None:
        deadline = time.monotonic() + PATIENCE
        while not done():
            if time.monotonic() > deadline:
                raise CommandError(f"it took more than {PATIENCE:g} s until {what}")
            pause(PERIOD)

    def _there(self, path: str) -> bool:
        return self.session.request(path).status < 400

    def _ask(self, method: str, path: str, body: Object | None = None) -> Object:
        answer = self.session.request(path, method=method, body=body, silence=PATIENCE)
        if answer.status >= 400:
            raise CommandError(status_message(answer))
        return dict(decode(answer.body))


def labels(level: str) -> dict[str, str]:
    """Return the labels of a temporary Namespace with this Pod Security level."""
    return {**_LABELS, "pod-security.kubernetes.io/enforce": level}


def _is_ready(pod: Object) -> bool:
    conditions = pod["status"].get("conditions") or ()
    return any(one["type"] == "Ready" and one["status"] == "True" for one in conditions)


def _why(pod: Object) -> str:
    """Return the scheduling or image problem that keeps a Pod from starting."""
    status = pod["status"]
    for one in status.get("containerStatuses") or ():
        if waiting := one.get("state", {}).get("waiting"):
            return f"{waiting.get('reason', '')} {waiting.get('message', '')}".strip()
    for one in status.get("conditions") or ():
        if one["status"] != "True" and one.get("message"):
            return str(one["message"])
    return f"its phase is {status.get('phase', 'unknown')}"
