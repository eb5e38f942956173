"""Serve LocalTraceflows: Traceflows for users who have rights in only one Namespace.

Each is stored as a Traceflow named ``local.NAMESPACE.NAME``, which agents of any version run. The request
is restricted to the Namespace's Pods (``scope``), and the response to what its users may see (``redaction``).
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

from apis.antrea.traceflows import End, Traceflow
from apis.schemas import definitions
from apiserver.resources import Column, Object, ResourceInfo
from client.rest import RestClient
from controller.core.api.namespaced import NamespacedView
from controller.core.api.resources import REACHABILITY
from controller.core.informers.tables import Table
from controller.features.traceflow.redaction import redact
from controller.features.traceflow.scope import restrict

LOCAL_TRACEFLOWS: Final = ResourceInfo(
    REACHABILITY,
    "v1alpha1",
    "localtraceflows",
    "LocalTraceflow",
    namespaced=True,
    short_names=("ltf",),
    verbs=("create", "delete", "get", "list"),
    columns=(
        Column("Name", lambda trace: trace["metadata"]["name"], format="name"),
        Column("Phase", lambda trace: trace["status"].get("phase", "")),
        Column("Reason", lambda trace: trace["status"].get("reason", "")),
    ),
    definitions=definitions(),
)


class LocalTraceflows(NamespacedView[Traceflow]):
    """Serves the LocalTraceflow API, storing each object as a Traceflow.

    ``limit`` is how many one Namespace may have. ``tier_of`` and ``pod_ips`` are passed to ``redact``.
    """

    limit_setting = "namespaceLimits.localTraceflows"

    def __init__(
        self,
        kube: RestClient,
        traces: Table[Traceflow],
        limit: int,
        tier_of: Callable[[str], str],
        pod_ips: Callable[[End], Collection[str]],
    ) -> None:
        super().__init__(LOCAL_TRACEFLOWS, kube, traces, Traceflow, limit)
        self._tier_of = tier_of
        self._pod_ips = pod_ips

    def restrict(self, spec: Object, namespace: str) -> Object:
        return restrict(spec, namespace)

    def visible_status(self, stored: Traceflow) -> object:
        return redact(stored, self._tier_of, self._pod_ips(stored.spec.traced_pod))
