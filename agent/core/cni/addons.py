"""Find and merge the add-ons of CNI configurations: the entries that other programs append, such as meshes.

Antrea writes each of its files from a source: the ConfigMap, or the primary plugin's file. An installer may
edit the source, Antrea's file, or both. ``merge`` tells these edits apart with digests of the source's
add-ons, which it stores in the file.
"""

from __future__ import annotations

import hashlib
import json
import math
from typing import Any

Network = dict[str, Any]  # a configuration in the list format, in which every entry has a type
Entry = dict[str, Any]

PLUGIN = "antrea"
MESHES = ("istio-cni", "linkerd-cni", "kuma-cni", "consul-cni")  # add-ons that work with any Pod network
_DIGESTS = "antrea.io/source-add-ons"  # runtimes ignore unknown keys, and installers keep them
_MAX_DEPTH = 64
_STANDARD_PLUGINS = ("bandwidth", "firewall", "loopback", "portmap", "sbr", "tuning", "vrf")
_NETWORK_PLUGINS = (PLUGIN, "aws-cni", "azure-", "calico", "cilium", "egress-", "flannel", "kube-ovn")


def as_network(document: Any) -> Network:
    """Return a conflist or a single plugin's configuration in the list format. Raises ValueError."""
    if not isinstance(document, dict):
        raise ValueError("it is no JSON object")
    _check_values(document, _MAX_DEPTH)
    if "plugins" not in document:
        common = {key: document[key] for key in ("cniVersion", "name") if key in document}
        document = common | {"plugins": [{key: document[key] for key in document if key not in common}]}
    plugins = document["plugins"]
    if not (isinstance(plugins, list) and plugins and all(map(_has_type, plugins))):
        raise ValueError("it has something else than plugins with a type")
    return dict(document)


def _check_values(value: Any, depth: int) -> None:
    """Reject what Python's parser accepts, but would spoil the file to which an entry is copied."""
    if depth < 0:
        raise ValueError("it is nested too deeply")
    if isinstance(value, float) and not math.isfinite(value):
        raise ValueError(f"it has the number {value}")
    if isinstance(value, dict | list):
        for each in value.values() if isinstance(value, dict) else value:
            _check_values(each, depth - 1)


def _has_type(entry: Any) -> bool:
    return isinstance(entry, dict) and isinstance(entry.get("type"), str) and bool(entry["type"])


def types(network: Network) -> list[str]:
    return [entry["type"] for entry in network["plugins"]]


def is_multus(network: Network) -> bool:
    return types(network)[0].startswith("multus")


def refuses_pods(network: Network) -> bool:
    """Return whether every ADD fails, as during a migration, because portmap has no interface to work on."""
    return types(network)[0] == "portmap"


def add_ons(network: Network) -> list[Entry]:
    """Return the entries that are neither standard plugins nor part of a Pod network."""
    plugins = network["plugins"][refuses_pods(network) :]
    return [
        entry
        for entry in plugins[1:]
        if "ipam" not in entry
        and entry["type"] not in (*_STANDARD_PLUGINS, plugins[0]["type"])
        and not entry["type"].startswith(_NETWORK_PLUGINS)
    ]


def appended(network: Network) -> list[Entry]:
    """Return the add-ons that did not come from the file's source."""
    entries, recorded = add_ons(network), _recorded(network)
    digests = _digests(entries)
    return [entry for entry in entries if digests[entry["type"]] != recorded.get(entry["type"])]


def without_add_ons(network: Network) -> Network:
    entries = add_ons(network)
    plugins = [entry for entry in network["plugins"] if entry not in entries]
    return {key: value for key, value in network.items() if key != _DIGESTS} | {"plugins": plugins}


def is_copy(network: Network, original: Network) -> bool:
    """Return whether ``network`` is ``original``, or an earlier version of it, with add-ons."""
    same = network.get("name") == original.get("name") and types(network)[0] == types(original)[0]
    return same and bool(add_ons(network))


def merge(source: Network, current: Network | None) -> Network:
    """Return ``source`` with the add-ons that installers have added to, changed or removed in ``current``.

    A later change of the same add-on in the source takes precedence. The result is ``current`` itself if only
    the positions of add-ons differ, because each installer moves its entry to the end.
    """
    digests = _digests(add_ons(source))
    merged = {key: value for key, value in source.items() if key != _DIGESTS}
    merged |= {_DIGESTS: digests} if digests else {}
    if current is None:
        return merged
    present, recorded = _digests(add_ons(current)), _recorded(current)
    edited = {
        name
        for name in present.keys() | recorded.keys()
        if present.get(name) != recorded.get(name)
        and (digests[name] == recorded.get(name) if name in digests else name not in types(source))
    }
    merged["plugins"] = [entry for entry in source["plugins"] if entry["type"] not in edited]
    merged["plugins"] += [entry for entry in add_ons(current) if entry["type"] in edited]
    same_add_ons = (_digests(add_ons(merged)), digests) == (present, recorded)
    return current if same_add_ons and without_add_ons(merged) == without_add_ons(current) else merged


def _digests(entries: list[Entry]) -> dict[str, str]:
    def digest(name: str) -> str:
        text = json.dumps([entry for entry in entries if entry["type"] == name], sort_keys=True)
        return hashlib.sha256(text.encode()).hexdigest()[:16]

    return {entry["type"]: digest(entry["type"]) for entry in entries}


def _recorded(network: Network) -> dict[str, str]:
    recorded = network.get(_DIGESTS)
    return recorded if isinstance(recorded, dict) else {}
