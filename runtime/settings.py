"""Configuration keys and startup warnings common to all daemons."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Iterator
from typing import Any
from urllib.parse import urlsplit

import msgspec

from runtime.config import Loaded, Section, check
from runtime.features import FeatureGates

_HOST_AND_PORT = re.compile(
    r"(?:\[(?P<ipv6>.*)\]|(?P<name>[\w-]+(?:\.[\w-]+)*\.?))(?::(?P<port>[0-9]{1,5}))?"
)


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
    check(_is_address(value), key, source, value, "write an IP address")


def check_server(value: str, key: str, source: str) -> None:
    """Raise ConfigurationError unless the value of the key is empty, HOST[:PORT] or a URL."""
    try:
        url = urlsplit(value if "://" in value else f"https://{value}")
        valid = url.scheme in ("http", "https") and bool(url.hostname) and url.port != 0
    except ValueError:
        valid = False
    check(valid or not value, key, source, value, "write HOST:PORT or a URL such as https://192.0.2.1:6443")


def url_warnings(value: str, key: str, source: str) -> Iterator[str]:
    """Yield a warning if a value that `check_server` accepts has no valid host. Only a URL has a path."""
    address = urlsplit(value).netloc.rpartition("@")[2] if "://" in value else value.removesuffix("/")
    if value and not _is_host_and_port(address):
        yield f"{key} in {source} is {value!r}, which has no valid host: write HOST:PORT or https://HOST:PORT."


def host_warnings(value: str, key: str, source: str) -> Iterator[str]:
    """Yield a warning unless the value is empty, HOST[:PORT] or an IPv6 address."""
    if value and not (_is_host_and_port(value) or _is_address(value)):
        yield f"{key} in {source} is {value!r}, which is not a server's address: write HOST or HOST:PORT."


def _is_host_and_port(text: str) -> bool:
    found = _HOST_AND_PORT.fullmatch(text)
    if not found or not 0 < int(found["port"] or 1) <= 65535:
        return False
    is_name = found["name"] and not found["name"].replace(".", "").isdigit()
    return bool(is_name) or _is_address(found["name"] or found["ipv6"])


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def notes(
    loaded: Loaded[Any], gates: FeatureGates, implemented: Iterable[str], source: str, name: str
) -> tuple[str, ...]:
    """Return startup warnings about the keys and feature gates that the daemon ``name`` ignores."""
    found = [*loaded.warnings, *gates.warnings]
    found += url_warnings(loaded.value.kube_api_server_override, "kubeAPIServerOverride", source)
    if sentence := loaded.inert_sentence(source):
        found.append(sentence)
    if idle := gates.without_effect(implemented):
        found.append(f"{source} sets feature gates that have no effect in {name}: {', '.join(idle)}.")
    return tuple(found)
