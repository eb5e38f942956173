"""Warn a user who writes an object that has no effect because a feature gate is off."""

from __future__ import annotations

import asyncio
from typing import Final, NamedTuple

from apiserver.admission import ALLOWED, AdmissionRequest, Verdict
from client.errors import ApiError, ConnectionFailed
from controller.features.infos.paths import FeatureGatesPath
from runtime.features import FeatureGates

PATH: Final = "/validate/featuregate"
READ_TIMEOUT: Final = 1.5  # seconds; kube-apiserver waits 2 for this webhook


class _Need(NamedTuple):
    gate: str
    component: str = "agent"
    field: str = ""  # the part that needs the gate, if the rest of the object does not


# The kinds of featuregatevalidator.antrea.io. Other kinds have a webhook of their feature.
NEEDS: Final = {
    "AdminNetworkPolicy": _Need("AdminNetworkPolicy", "controller"),
    "BaselineAdminNetworkPolicy": _Need("AdminNetworkPolicy", "controller"),
    "BGPPolicy": _Need("BGPPolicy"),
    "Egress": _Need("EgressTrafficShaping", field="spec.bandwidth"),
    "ExternalIPPool": _Need("EgressSeparateSubnet", field="spec.subnetInfo"),
    "FlowExporterDestination": _Need("FlowExporter"),
    "NodeLatencyMonitor": _Need("NodeLatencyMonitor"),
    "PacketCapture": _Need("PacketCapture"),
    "TrafficControl": _Need("TrafficControl"),
}


class GateWarnings:
    """Allows every write. The webhook's matchConditions send only objects that set a ``_Need.field``."""

    def __init__(self, configured: FeatureGatesPath, own: FeatureGates) -> None:
        self._configured = configured
        self._own = own

    async def __call__(self, request: AdmissionRequest) -> Verdict:
        need = NEEDS.get(request.kind.kind)
        if need is None or not await self._is_off(need):
            return ALLOWED
        subject = f"{need.field} of this" if need.field else "this"
        warning = (
            f"{subject} {request.kind.kind} has no effect until the feature gate {need.gate} is true in "
            f"antrea-{need.component}.conf"
        )
        return Verdict(True, warnings=[warning])

    async def _is_off(self, need: _Need) -> bool:
        if need.component == "controller":
            return not self._own.enabled(need.gate)
        try:
            async with asyncio.timeout(READ_TIMEOUT):
                return not await self._configured.agents_enable(need.gate)
        except (ApiError, ConnectionFailed, TimeoutError):
            return False
