"""An optional webhook that labels each Namespace with its name and reverts edits of that label.

It is for policies that use Antrea's label rather than ``kubernetes.io/metadata.name`` (Kubernetes 1.21+).
"""

from __future__ import annotations

from typing import Final

from apis.gojson import GoStruct, unmarshal
from apis.gojson.objects import ObjectMeta
from apiserver.admission import ALLOWED, AdmissionRequest, Verdict

LABEL: Final = "antrea.io/metadata.name"


class Namespace(GoStruct):
    metadata: ObjectMeta | None = None


def mutate(request: AdmissionRequest) -> Verdict:
    if request.object is None:
        return ALLOWED
    metadata = unmarshal(request.object, Namespace).metadata or ObjectMeta()
    labels, name = metadata.labels or {}, metadata.name or ""
    if labels.get(LABEL) == name:
        return ALLOWED
    value = {**labels, LABEL: name}
    return Verdict(True, patch=[{"op": "replace", "path": "/metadata/labels", "value": value}])
