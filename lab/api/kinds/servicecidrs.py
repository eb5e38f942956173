"""networking.k8s.io/v1 ServiceCIDR. It describes the range of --service-cidr and does not extend it."""

from __future__ import annotations

import datetime
from typing import Any

from apiserver.documents.kind import Heading
from apiserver.resources import Object
from lab.api.kinds.builtin import BuiltIn
from lab.api.kinds.table import AGE, NAME, age


class ServiceCIDRs(BuiltIn):
    group, version, kind = "networking.k8s.io", "v1", "ServiceCIDR"
    plural, singular, namespaced = "servicecidrs", "servicecidr", False
    type_name = "networking.ServiceCIDR"
    table = (NAME, Heading("CIDRs"), AGE)

    def warnings(self, obj: Object) -> list[str]:
        if obj["metadata"].get("name") == "kubernetes":
            return []
        return ["a lab does not allocate ClusterIPs from additional ServiceCIDRs"]

    def cells(self, obj: Object, now: datetime.datetime) -> list[Any]:
        return [obj["metadata"]["name"], ",".join(obj.get("spec", {}).get("cidrs", ())), age(obj, now)]
