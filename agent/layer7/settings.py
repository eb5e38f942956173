"""Suricata's configuration, and the bound on what it logs. Nothing of /etc/suricata is read."""

from __future__ import annotations

import json
import os
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from agent.layer7 import INLET, OUTLET

HOME = "/proc/self/cwd"  # its user need not be let through the directories above
SOCKET = "run/suricata-command.socket"
IDLE = 24 * 3600  # seconds after which a silent connection is forgotten
_UNUSED = ("classification-file", "reference-config-file", "threshold-file")


def tenant(rules: str) -> str:
    return _yaml(_detection(rules))


def main(rules: str, tenants: dict[int, str]) -> str:
    """``rules`` are for packets of no tenant. ``tenants``: their files by VLAN id."""
    link = {"threads": 1, "copy-mode": "ips", "use-mmap": True, "checksum-checks": False, "defrag": False}
    events = {"enabled": True, "filetype": "regular", "filename": "eve-%Y-%m-%d.json"}
    return _yaml(
        {
            **_detection(rules),
            "engine": {"init-failure-fatal": True},  # a signature that is left out would reject nothing
            "runmode": "workers",
            "af-packet": [
                {"interface": INLET, "copy-iface": OUTLET, "cluster-id": 80, "ring-size": 8192, **link},
                {"interface": OUTLET, "copy-iface": INLET, "cluster-id": 81, "ring-size": 64, **link},
            ],
            "host-mode": "sniffer-only",  # resets leave by --reject-dev, not by the node's routes
            "multi-detect": {
                "enabled": True,
                "default": True,
                "selector": "vlan",
                "loaders": 1,
                "tenants": [{"id": vlan, "yaml": name} for vlan, name in tenants.items()],
                "mappings": [{"vlan-id": vlan, "tenant-id": vlan} for vlan in tenants],
            },
            "unix-command": {"enabled": True, "filename": f"{HOME}/{SOCKET}"},
            "action-order": ["alert", "pass", "reject", "drop"],
            "exception-policy": "drop-flow",  # out of memory: nothing goes by unseen
            "stream": {
                "inline": True,
                "midstream-policy": "reject",
                "checksum-validation": False,  # conntrack has done that
                "reassembly": {"depth": 0},
            },
            "flow-timeouts": {"tcp": {"established": IDLE, "closed": 60}},
            "app-layer": {
                "error-policy": "reject",
                "protocols": {name: {"enabled": True} for name in ("http", "http2", "tls")},
            },
            "pcre": {"match-limit": 2_000_000_000, "match-limit-recursion": 100_000},
            "mpm-algo": "ac",
            "spm-algo": "bm",
            "coredump": {"max-dump": 0},
            "stats": {"enabled": False},
            "logging": {"default-log-level": "error", "outputs": [{"console": {"enabled": True}}]},
            "outputs": [{"eve-log": {**events, "rotate-interval": "day", "types": ["alert"]}}],
        }
    )


def listening(link: str, events: str) -> str:
    """For one that gets copies at a link, decides nothing, and writes HTTP requests to ``events``."""
    capture = {"threads": 1, "use-mmap": True, "checksum-checks": False, "ring-size": 8192, "cluster-id": 82}
    output = {"enabled": True, "filetype": "regular", "filename": events}
    return _yaml(
        {
            **dict.fromkeys(_UNUSED, os.devnull),
            "runmode": "workers",
            "af-packet": [{"interface": link, **capture}],
            "unix-command": {"enabled": True, "filename": f"{HOME}/{SOCKET}"},
            "exception-policy": "ignore",
            "stream": {
                "inline": True,
                "midstream": True,
                "checksum-validation": False,
                "reassembly": {"depth": 0},
            },
            "app-layer": {"protocols": {"http": {"enabled": True, "memcap": "64mb"}}},
            "coredump": {"max-dump": 0},
            "stats": {"enabled": False},
            "logging": {"default-log-level": "error", "outputs": [{"console": {"enabled": True}}]},
            "outputs": [{"eve-log": {**output, "types": [{"http": {"extended": True}}]}}],
        }
    )


def _detection(rules: str) -> dict[str, Any]:
    return {"default-rule-path": HOME, "rule-files": [rules], **dict.fromkeys(_UNUSED, os.devnull)}


def _yaml(document: dict[str, Any]) -> str:
    return f"%YAML 1.1\n---\n{json.dumps(document, indent=2)}\n"


class EventLog(msgspec.Struct, frozen=True):
    """A file a day. Pods decide how much is written, and Suricata removes nothing."""

    directory: Path
    limit: int = 100_000_000  # bytes of all files together

    def trim(self) -> None:
        """The oldest days go first; the newest begins anew if it is too much by itself."""
        total = 0
        for age, path in enumerate(sorted(self.directory.glob("eve-*.json"), reverse=True)):
            with suppress(OSError):
                total += path.lstat().st_size
                if total > self.limit and age:
                    path.unlink()
                elif total > self.limit:
                    os.close(os.open(path, os.O_WRONLY | os.O_TRUNC | os.O_NOFOLLOW | os.O_NONBLOCK))
