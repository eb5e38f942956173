"""Read and change the configuration of antrea-mc-controller. All functions raise CommandError."""

from __future__ import annotations

from collections.abc import Callable
from ipaddress import IPv4Network
from typing import Literal

import msgspec

from antctl.errors import CommandError
from antctl.kube.client import Kube, Object
from antctl.multicluster import manifests
from client.resources import CONFIG_MAPS
from runtime import periods, userfiles
from runtime.errors import ConfigurationError


def _port(text: str) -> int:
    if not 0 < int(text) < 65536:
        raise ValueError("use a port from 1 to 65535")
    return int(text)


def _address(text: str) -> str:
    host, _, port = text.rpartition(":")
    return f"{host}:{_port(port)}"


def _ranges(text: str) -> list[str]:
    return [str(IPv4Network(each)) for each in text.strip("[]").replace(",", " ").split()]


def _lease_duration(text: str) -> str:
    try:
        periods.LEASE.check(text, "--set")
    except ConfigurationError as error:
        raise CommandError(str(error)) from None
    return text


_PARSERS: dict[str, Callable[[str], object]] = {
    "serviceCIDR": lambda text: text and str(IPv4Network(text)),
    "podCIDRs": _ranges,
    "allowedPeerCIDRs": _ranges,
    "gatewayIPPrecedence": lambda text: msgspec.convert(
        text, Literal["private", "internal", "public", "external"]
    ),
    "endpointIPType": lambda text: msgspec.convert(text, Literal["ClusterIP", "PodIP"]),
    "enableStretchedNetworkPolicy": lambda text: msgspec.convert(text, bool, strict=False),
    "health.healthProbeBindAddress": _address,
    "metrics.bindAddress": lambda text: text if text == "0" else _address(text),
    "webhook.port": _port,
    periods.LEASE.key: _lease_duration,
}


def defaults() -> Object:
    return _parse(next(obj for obj in manifests.objects("member") if obj["kind"] == "ConfigMap"))


def read(kube: Kube, namespace: str) -> Object:
    """Return the keys that the installed ConfigMap sets, if there is one."""
    return _parse(kube.get(CONFIG_MAPS.path(manifests.CONFIG_MAP, namespace)))


def _parse(config_map: Object) -> Object:
    text = config_map.get("data", {}).get(manifests.CONFIG_FILE, "")
    try:
        values = msgspec.convert(userfiles.document(text, manifests.CONFIG_FILE, strict=True) or {}, Object)
    except (userfiles.UserFileError, msgspec.ValidationError) as error:
        raise CommandError(f"ConfigMap {manifests.CONFIG_MAP} is invalid: {error}") from error
    return {key: value for key, value in values.items() if value not in (None, {})}


def assign(config: Object, assignment: str) -> None:
    """Handle ``--set KEY=VALUE``."""
    key, equals, text = assignment.partition("=")
    if not equals or key not in _PARSERS:
        raise CommandError(f"--set {assignment}: write KEY=VALUE with one of {', '.join(_PARSERS)}")
    try:
        value = _PARSERS[key](text)
    except (ValueError, msgspec.ValidationError) as error:
        raise CommandError(
            f"--set {assignment}: {error}; see docs/reference/configuration/antrea-mc-controller.md"
        ) from error
    section, _, name = key.rpartition(".")
    (config[section] if section else config)[name] = value


def ports(config: Object) -> dict[str, int]:
    """Return the container's ports by name."""
    try:
        health = config["health"]["healthProbeBindAddress"].rpartition(":")[2]
        return {"webhook-server": _port(config["webhook"]["port"]), "health": _port(health)}
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise CommandError(
            f"ConfigMap {manifests.CONFIG_MAP} needs ports in webhook.port and health.healthProbeBindAddress"
        ) from error
