"""The controller's ``/featuregates`` endpoint."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from typing import Any

from aiohttp import web

from apiserver.request import Context
from client.errors import ApiError, ConnectionFailed
from client.resources import CONFIG_MAPS
from client.rest import RestClient
from runtime import config, log
from runtime.features import GATES, REMOVED, FeatureGates, Gate
from runtime.settings import DaemonConfig
from runtime.userfiles import UserFileError

logger = log.get("controller.api.paths")

CONFIG_MAP = "antrea-config"
# Gates of the agent that have no meaning on Windows nodes (Antrea v2.7, "get featuregates").
NOT_ON_WINDOWS = frozenset(
    {
        "Egress", "AntreaIPAM", "BGPPolicy", "Multicast", "AntreaNodeConfig", "SecondaryNetwork",
        "ServiceExternalIP", "IPsecCertAuth", "Multicluster", "L7NetworkPolicy", "LoadBalancerModeDSR",
        "CleanupStaleUDPSvcConntrack", "EgressTrafficShaping", "EgressSeparateSubnet", "NodeNetworkPolicy",
        "FlowExporter", "NodeLatencyMonitor", "PacketCapture", "NFTablesHostNetworkMode",
    }
)  # fmt: skip


class FeatureGatesPath:
    """Serves the feature gates configured for the agents and the controller.

    Like upstream, it reads the ConfigMap, so pending edits show. If the ConfigMap is missing or omits a gate,
    this process's value or the default is reported.
    """

    def __init__(self, client: RestClient, namespace: str, gates: FeatureGates) -> None:
        self._client = client
        self._namespace = namespace
        self._gates = gates

    async def serve(self, ctx: Context) -> web.StreamResponse:
        return web.Response(text=json.dumps(await self.list()), content_type="application/json")

    async def list(self) -> list[dict[str, str]]:
        agent, controller = await self._from_config_map()
        found = [_entry("agent", gate, agent, self._gates) for gate in _of("A")]
        found += [
            _entry("agent", gate, agent, self._gates) for gate in REMOVED.values() if agent.get(gate.name)
        ]
        found += [_entry("controller", gate, controller, self._gates) for gate in _of("C")]
        windows = await self._windows()
        if windows is not None:
            found += [
                _entry("agent-windows", gate, windows, self._gates)
                for gate in _of("A")
                if gate.name not in NOT_ON_WINDOWS
            ]
        order = {"agent": 0, "controller": 1, "agent-windows": 2}
        return sorted(found, key=lambda entry: (order[entry["component"]], entry["name"]))

    async def agents_enable(self, name: str) -> bool:
        """Return whether the agents are configured with a gate. Raises ApiError and ConnectionFailed."""
        data = await self._files()
        if "antrea-agent.conf" not in data:
            return self._gates.enabled(name)
        return _is_enabled(GATES[name], _gates_in(data, "antrea-agent.conf"), GATES[name].default)

    async def _files(self) -> Mapping[str, str]:
        name = os.environ.get("ANTREA_CONFIG_MAP_NAME") or CONFIG_MAP
        try:
            body = await self._client.get(CONFIG_MAPS.path(name, self._namespace))
        except ApiError as error:
            if error.status != 404:
                raise
            return {}
        return json.loads(body).get("data") or {}

    async def _from_config_map(self) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
        try:
            data = await self._files()
        except (ApiError, ConnectionFailed) as error:
            logger.log(log.V(1), "Failed to read the ConfigMap with the feature gates: %s", error)
            return {}, {}
        return _gates_in(data, "antrea-agent.conf"), _gates_in(data, "antrea-controller.conf")

    async def _windows(self) -> Mapping[str, Any] | None:
        try:
            body = await self._client.get(
                CONFIG_MAPS.path(namespace=self._namespace), {"labelSelector": "app=antrea"}
            )
        except (ApiError, ConnectionFailed):
            return None
        candidates = [
            item
            for item in json.loads(body).get("items") or ()
            if item["metadata"]["name"].startswith("antrea-windows-config")
        ]
        if not candidates:
            return None
        newest = max(candidates, key=lambda item: item["metadata"].get("creationTimestamp") or "")
        return _gates_in(newest.get("data") or {}, "antrea-agent.conf")


def _of(component: str) -> list[Gate]:
    return [gate for gate in GATES.values() if component in gate.components]


def _gates_in(data: Mapping[str, str], key: str) -> Mapping[str, Any]:
    try:
        document = config.document(data.get(key) or "", DaemonConfig, key, strict=False)
    except UserFileError as error:
        logger.warning("The key %s of the ConfigMap is not YAML: %s", key, error)
        return {}
    gates = document.get("featureGates") if isinstance(document, dict) else None
    return gates if isinstance(gates, dict) else {}


def _is_enabled(gate: Gate, written: Mapping[str, Any], otherwise: bool) -> bool:
    value = written.get(gate.name, written.get(f"All{gate.stage.value.title()}"))  # AllAlpha or AllBeta
    return value if isinstance(value, bool) else otherwise


def _entry(component: str, gate: Gate, written: Mapping[str, Any], running: FeatureGates) -> dict[str, str]:
    enabled = _is_enabled(gate, written, running.enabled(gate.name))
    return {
        "component": component,
        "name": gate.name,
        "status": "Enabled" if enabled else "Disabled",
        "version": gate.stage.value,
    }
