"""Requirements on a CNI network configuration that includes Antrea's plugin."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

SUPPORTED_VERSIONS = ("0.1.0", "0.2.0", "0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0")


def network_problem(network: Mapping[str, Any]) -> str:
    """Return why no Pod can start in this network, as a phrase that follows its file's name, or ""."""
    if not (isinstance(name := network.get("name"), str) and name):
        return 'has no "name"'
    if (version := network.get("cniVersion", "")) not in ("", *SUPPORTED_VERSIONS):
        return f"has the cniVersion {version!r:.30}, but Antrea supports {', '.join(SUPPORTED_VERSIONS)}"
    if not all(isinstance(each, dict) and each.get("type") for each in network.get("plugins", ())):
        return 'has a plugin without a "type"'
    return ""
