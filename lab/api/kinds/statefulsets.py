"""apps/v1 StatefulSet."""

from __future__ import annotations

import datetime
from typing import Any

from apiserver.documents.kind import Heading
from apiserver.resources import Object
from lab.api.kinds.builtin import BuiltIn
from lab.api.kinds.table import AGE, NAME, age


class StatefulSets(BuiltIn):
    group, version, kind = "apps", "v1", "StatefulSet"
    plural, singular, namespaced = "statefulsets", "statefulset", True
    short_names = ("sts",)
    categories = ("all",)
    type_name = "apps.StatefulSet"
    has_status = True
    tracks_generation = True
    table = (NAME, Heading("Ready"), AGE)

    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        spec.setdefault("replicas", 1)
        spec.setdefault("podManagementPolicy", "OrderedReady")

    def warnings(self, obj: Object) -> list[str]:
        spec = obj["spec"]
        if spec.get("volumeClaimTemplates") or spec.get("updateStrategy", {}).get("type") == "RollingUpdate":
            return ["a lab has no volumes and no rolling updates: delete a Pod to apply a changed template"]
        return []

    def cells(self, obj: Object, now: datetime.datetime) -> list[Any]:
        ready = obj.get("status", {}).get("readyReplicas", 0)
        return [obj["metadata"]["name"], f"{ready}/{obj['spec']['replicas']}", age(obj, now)]
