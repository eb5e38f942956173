"""Reject objects whose feature is disabled, with an error that names the feature gate."""

from __future__ import annotations

import msgspec

from apiserver.admission import ALLOWED, AdmissionRequest, Handler, Verdict, refused
from controller.core.feature import Feature


class _Object(msgspec.Struct):
    spec: msgspec.Raw = msgspec.Raw()


def switched_off(feature: type[Feature]) -> Handler:
    """Return a handler that rejects creation and spec changes, but allows metadata edits and deletion."""
    problem = _problem(feature)

    def check(request: AdmissionRequest) -> Verdict:
        if request.operation == "DELETE" or (request.operation == "UPDATE" and _same_spec(request)):
            return ALLOWED
        return refused(f"{request.kind.kind} needs {problem}")

    return check


def _problem(feature: type[Feature]) -> str:
    """Describe the missing feature and, if it is implemented, how to enable it."""
    names = ", ".join(feature.gates)
    if not feature.built:
        return f"the feature {names}, which this version of antrea-py does not have"
    if not names:
        return f"the feature {feature.__name__}, which antrea-controller.conf switches off"
    where = "under featureGates in the ConfigMap antrea-config"
    remedy = f"{where}, for the controller and the agents, and restart them"
    if len(feature.gates) == 1:
        return f"the feature gate {names}: set it to true {remedy}"
    if feature.all_gates:
        return f"the feature gates {names}: set all of them to true {remedy}"
    return f"one of the feature gates {names}: set it to true {remedy}"


def _same_spec(request: AdmissionRequest) -> bool:
    """Compare the old and new specs as bytes; kube-apiserver encodes both in the same way."""
    old, new = (msgspec.json.decode(raw or b"{}", type=_Object) for raw in (request.old, request.object))
    return bytes(old.spec) == bytes(new.spec)
