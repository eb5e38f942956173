"""Create, wait for and delete Traceflows through the Kubernetes API."""

from __future__ import annotations

import os
import time
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from antctl.api.session import Session, refusal, resolve_kubeconfig
from antctl.errors import CommandError, Forbidden
from antctl.traceflow.request import PROBLEM

if TYPE_CHECKING:
    from antctl.api.transport import Answer

PATH = "/apis/crd.antrea.io/v1beta1/traceflows"
LOCAL_VERSION = "reachability.antrea.io/v1alpha1"
TIMEOUT, LONGEST = 10.0, 12 * 3600.0  # seconds
GRACE = 3.0  # that the controller has to say what the silence means
POLL = 0.2
OVER = ("Succeeded", "Failed")
NOT_SERVED = (
    "tracing needs cluster-wide rights here, because antrea-controller does not serve localtraceflows: "
    "ask the administrator to upgrade it or to enable the feature gate Traceflow"
)


class TraceflowAPI:
    """A Kubernetes API client for Traceflows that also works inside Antrea's Pods. Methods raise
    CommandError.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        self._endpoint = resolve_kubeconfig(session)
        self._path = PATH

    def _ask(
        self, problem: str, path: str, method: str = "GET", body: object = None, missing: bool = False
    ) -> Answer:
        """Send a request to the Kubernetes API. With ``missing``, a 404 is not an error."""
        from antctl.api.transport import TransportError

        try:
            answer = self._session.request(
                path, method=method, body=body, endpoint=self._endpoint, silence=TIMEOUT
            )
        except TransportError as error:
            raise CommandError(f"{problem}: {error}") from error
        if answer.status >= 400 and not (missing and answer.status == 404):
            kind = Forbidden if answer.status == 403 else CommandError
            raise kind(f"{problem}{'' if problem.endswith('?') else ':'} {refusal(path, answer)}")
        return answer

    def has_pod(self, namespace: str, name: str) -> bool:
        problem = f"{PROBLEM}: failed to check if destination is Pod or Service"
        path = f"/api/v1/namespaces/{quote(namespace, safe='')}/pods/{quote(name, safe='')}"
        return self._ask(problem, path, missing=True).status < 400

    def create(self, name: str, wanted: dict[str, Any]) -> None:
        metadata: dict[str, Any] = {"name": name}
        if node := os.environ.get("NODE_NAME"):  # an agent may delete only the Traceflows of its Node
            metadata["annotations"] = {"traceflow.antrea.io/created-on": node}
        document = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "Traceflow", "metadata": metadata}
        problem = "error when creating Traceflow, is Traceflow feature gate enabled?"
        self._ask(problem, PATH, "POST", {**document, "spec": wanted})

    def create_local(self, namespace: str, name: str, desired: dict[str, Any]) -> None:
        """Create a LocalTraceflow; ``wait`` and ``delete`` then refer to it."""
        self._path = f"/apis/{LOCAL_VERSION}/namespaces/{quote(namespace, safe='')}/localtraceflows"
        document = {"apiVersion": LOCAL_VERSION, "kind": "LocalTraceflow", "metadata": {"name": name}}
        problem = f"error when creating LocalTraceflow in Namespace {namespace}"
        if self._ask(problem, self._path, "POST", {**document, "spec": desired}, missing=True).status == 404:
            raise CommandError(f"{problem}: {NOT_SERVED}")

    def wait(self, name: str, seconds: float) -> dict[str, Any]:
        """Return the Traceflow once it has finished, or its current state at the timeout."""
        from antctl.output import decode

        deadline = time.monotonic() + seconds
        while True:
            answer = self._ask("error when retrieving Traceflow", f"{self._path}/{name}")
            trace: dict[str, Any] = decode(answer.body)
            if trace.get("status", {}).get("phase") in OVER or time.monotonic() > deadline:
                return trace
            time.sleep(POLL)

    def delete(self, name: str) -> None:
        self._ask("error when deleting Traceflow", f"{self._path}/{name}", "DELETE", missing=True)
