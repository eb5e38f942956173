"""Warn a user who writes an object whose feature gate is off, or that exports flows over UDP."""

from __future__ import annotations

import asyncio
from typing import Final, NamedTuple

import msgspec

from apiserver.admission import AdmissionRequest, Verdict
from client.errors import ApiError, ConnectionFailed
from controller.features.infos.paths import FeatureGatesPath
from runtime.features import FeatureGates

PATH: Final = "/validate/featuregate"
READ_TIMEOUT: Final = 1.5  # seconds; kube-apiserver waits 2 for this webhook
_UDP_WARNING: Final = (
    "spec.protocol.ipfix.transport is udp, so records that the network drops are lost without an error: "
    "prefer tcp or tls"
)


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
        kind, warnings = request.kind.kind, []
        if (need := NEEDS.get(kind)) and await self._is_off(need):
            subject = f"{need.field} of this" if need.field else "this"
            warnings.append(
                f"{subject} {kind} has no effect until the feature gate {need.gate} is true in "
                f"antrea-{need.component}.conf"
            )
        if kind == "FlowExporterDestination" and request.object is not None:
            match msgspec.json.decode(request.object):
                case {"spec": {"protocol": {"ipfix": {"transport": "udp"}}}}:
                    warnings.append(_UDP_WARNING)
        return Verdict(True, warnings=warnings)

    async def _is_off(self, need: _Need) -> bool:
        if need.component == "controller":
            return not self._own.enabled(need.gate)
        try:
            async with asyncio.timeout(READ_TIMEOUT):
                return not await self._configured.agents_enable(need.gate)
        except (ApiError, ConnectionFailed, TimeoutError):
            return False
