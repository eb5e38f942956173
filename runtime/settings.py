"""Configuration keys and startup warnings common to all daemons."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import Any
from urllib.parse import urlsplit

import msgspec

from runtime.config import Loaded, Section, check
from runtime.errors import ConfigurationError
from runtime.features import FeatureGates


class DaemonConfig(Section):
    """Keys of Antrea that controller and agent share."""

    feature_gates: dict[str, bool] = {}
    """Turns [feature gates](docs/reference/feature-gates.md) on or off, as in `{Traceflow: false}`."""
    enable_prometheus_metrics: bool | None = True
    """Serve [Prometheus metrics](docs/operations/monitoring.md) at `/metrics` on `apiPort`."""
    kube_api_server_override: str = msgspec.field(name="kubeAPIServerOverride", default="")
    """The address of the Kubernetes API, as `HOST[:PORT]` or a URL. Set it if the API's ClusterIP is
    unreachable at startup, as in a cluster without kube-proxy."""

    @property
    def metrics(self) -> bool:
        """Whether /metrics is served, which it is by default."""
        return self.enable_prometheus_metrics is not False


def check_address(value: str, key: str, source: str) -> None:
    """Raises ConfigurationError unless the value of the key is an IP address."""
    try:
        ipaddress.ip_address(value)
    except ValueError:
        raise ConfigurationError(
            f"The value of {key} in {source} is {value!r}: write an IP address."
        ) from None


def check_server(value: str, key: str, source: str) -> None:
    """Raise ConfigurationError unless the value of the key is empty, HOST[:PORT] or a URL."""
    try:
        url = urlsplit(value if "://" in value else f"https://{value}")
        valid = url.scheme in ("http", "https") and bool(url.hostname) and url.port != 0
    except ValueError:
        valid = False
    check(valid or not value, key, source, value, "write HOST:PORT or a URL such as https://192.0.2.1:6443")


def notes(
    loaded: Loaded[Any], gates: FeatureGates, implemented: Iterable[str], source: str, name: str
) -> tuple[str, ...]:
    """Return startup warnings about the keys and feature gates that the daemon ``name`` ignores."""
    found = [*loaded.warnings, *gates.warnings]
    if sentence := loaded.inert_sentence(source):
        found.append(sentence)
    if idle := gates.without_effect(implemented):
        found.append(f"{source} sets feature gates that have no effect in {name}: {', '.join(idle)}.")
    return tuple(found)
