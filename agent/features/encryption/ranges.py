"""Discover the cluster-wide ranges from which current and future Nodes get their Pod CIDRs.

Kubernetes has no API for them. Unless podCIDRs sets them, they are read from the settings of Kubernetes
components, and cached on disk for an agent that starts without the Kubernetes API.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from collections.abc import Callable, Collection, Iterable
from ipaddress import ip_network
from pathlib import Path
from typing import Any

from agent.net.model import IPAddress, IPNetwork
from client.errors import ApiError, ConnectionFailed
from client.resources import CONFIG_MAPS, PODS
from client.rest import RestClient
from runtime import log, userfiles
from runtime.errors import ConfigurationError
from runtime.files import replace_file
from runtime.timeouts import wait_for

logger = log.get(__name__)

NAMESPACE = "kube-system"
PATIENCE = 10.0  # seconds for each answer
REMEDY = "set podCIDRs in antrea-agent.conf to all ranges from which Nodes get their pod CIDRs"


def _flag(pods: Any) -> str:
    containers = [each for pod in pods["items"] for each in pod["spec"]["containers"]]
    words = [word for each in containers for word in (*each.get("command", ()), *each.get("args", ()))]
    return ",".join(re.findall(r"""--cluster-cidr[= ]["']?([\w.:/,]+)""", " ".join(words)))


def _setting(file: str, *keys: str) -> Callable[[Any], str]:
    def read(config_map: Any) -> str:
        value: Any = userfiles.document(config_map["data"][file], file)
        for key in keys:
            value = value[key]
        return str(value)

    return read


# The allocator comes first; the other sources only copy its setting.
SOURCES = (
    (
        "the Pods of kube-controller-manager",
        PODS.path(namespace=NAMESPACE),
        {"labelSelector": "component=kube-controller-manager", "resourceVersion": "0"},
        _flag,
    ),
    (
        "the ConfigMap kubeadm-config",
        CONFIG_MAPS.path("kubeadm-config", NAMESPACE),
        None,
        _setting("ClusterConfiguration", "networking", "podSubnet"),
    ),
    (
        "the ConfigMap kube-proxy",
        CONFIG_MAPS.path("kube-proxy", NAMESPACE),
        None,
        _setting("config.conf", "clusterCIDR"),
    ),
)


def outside(cidrs: Iterable[IPNetwork], ranges: Collection[IPNetwork]) -> list[IPNetwork]:
    return [cidr for cidr in cidrs if not any(cidr[0] in each and cidr[-1] in each for each in ranges)]


class PodRanges:
    """The configured and discovered Pod ranges. A discovered range is ignored if it contains none of this
    Node's Pod CIDRs (``own``), or contains one of its ``addresses``, which would disconnect the Node.
    """

    def __init__(
        self,
        configured: Collection[IPNetwork],
        own: Collection[IPNetwork],
        addresses: Collection[IPAddress],
        memory: Path,
    ) -> None:
        """Load the cached Pod ranges. Raises ConfigurationError if a configured range contains a Node IP."""
        self._configured, self._addresses, self._memory = configured, addresses, memory
        self._sought = outside(own, configured)
        for each in configured:
            if address := self._address_in(each):
                raise ConfigurationError(
                    f"podCIDRs has {each}, which contains this Node's address {address}: with encryption "
                    "its network would be out of reach. Write ranges that only pods have."
                )
        self._found: list[IPNetwork] = []
        with contextlib.suppress(OSError, ValueError, TypeError, RecursionError):
            self._found = self._believed(json.loads(memory.read_bytes()), self._sought)

    @property
    def known(self) -> list[IPNetwork]:
        return [*self._configured, *self._found]

    @property
    def missing(self) -> list[IPNetwork]:
        """This Node's Pod CIDRs that lie in no known cluster-wide range."""
        return outside(self._sought, self._found)

    async def discover(self, kube: RestClient) -> list[str]:
        """Read the cluster-wide Pod CIDRs from the settings of Kubernetes components.

        Return why each component's settings were not enough. An incomplete result keeps the old CIDRs.
        """
        found: list[IPNetwork] = []
        reasons = []
        for name, path, query, read in SOURCES:
            if not (sought := outside(self._sought, found)):
                break
            try:
                text = read(json.loads(await wait_for(kube.get(path, query), PATIENCE)))
                found += self._believed(map(str.strip, text.split(",")), sought)
                reasons.append(f"{name}: {text[:200]} lacks this Node's pods or contains its address")
            except ApiError as error:
                reasons.append(f"{name}: {error.reason or error.status}")
            except (ConnectionFailed, TimeoutError):
                return [*reasons, "the Kubernetes API does not answer"]
            except (LookupError, TypeError, ValueError, userfiles.UserFileError):
                reasons.append(f"{name}: no range")
        if found != self._found and not outside(self._sought, found):
            self._found, texts = found, [str(each) for each in found]
            logger.info("The cluster's pod ranges are %s", ", ".join(texts))
            with contextlib.suppress(OSError):  # the next agent asks again
                await asyncio.to_thread(replace_file, self._memory, json.dumps(texts).encode(), 0o600)
        return reasons

    def _believed(self, texts: Iterable[str], sought: list[IPNetwork]) -> list[IPNetwork]:
        ranges = dict.fromkeys(ip_network(text, strict=False) for text in texts)
        return [each for each in ranges if outside(sought, [each]) != sought and not self._address_in(each)]

    def _address_in(self, network: IPNetwork) -> IPAddress | None:
        return next((address for address in self._addresses if address in network), None)
