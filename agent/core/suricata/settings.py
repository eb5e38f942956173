"""Generate Suricata's configuration and limit the size of its logs. /etc/suricata is not used.

Suricata 7 and 8 get the same configuration, and each ignores the other's keys.
"""

from __future__ import annotations

import json
import os
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from agent.core.suricata import INLET, OUTLET

HOME = "/proc/self/cwd"  # so that Suricata's user needs no access to parent directories
SOCKET = "run/suricata-command.socket"
IDLE = 24 * 3600  # seconds before an idle connection expires
MAX_MEMORY = 2 << 30  # bytes of data in one process, including what Suricata's own memcaps do not count
# In Suricata 8, scripts find only the flow variables that a tenant declared at startup, when there may be no
# rule yet. This tenant declares them. Its ID is not a VLAN ID, so it gets no packets.
IDLE_TENANT, _IDLE_TENANT_ID = "declarations.yaml", 4096
# The scripts are the agent's own, and need modules and files, which Suricata 8's sandbox forbids by default.
_LUA = {"allow-rules": True, "allow-restricted-functions": True, "max-bytes": 64 << 20, "max-instructions": 0}
_MEMCAPS = {"flow": {"memcap": "128mb"}, "defrag": {"memcap": "16mb"}, "host": {"memcap": "16mb"}}
# Suricata enables most parsers unless the configuration disables them by name.
_PARSERS = (
    "bittorrent-dht", "dcerpc", "dhcp", "dnp3", "dns", "doh2", "enip", "ftp", "ftp-data", "http", "http2",
    "ike", "imap", "krb5", "ldap", "mdns", "modbus", "mqtt", "nfs", "ntp", "pgsql", "pop3", "quic", "rdp",
    "rfb", "sip", "smb", "smtp", "snmp", "ssh", "telnet", "template", "tftp", "tls", "websocket",
)  # fmt: skip
_UNUSED = ("classification-file", "reference-config-file", "threshold-file")


def tenant(rules: str) -> str:
    return _yaml(_detection(rules))


def main(rules: str, tenants: dict[int, str]) -> str:
    """Return suricata.yaml. ``rules`` is the default rules file; ``tenants`` maps VLAN IDs to files."""
    link = {"threads": 1, "copy-mode": "ips", "use-mmap": True, "checksum-checks": False, "defrag": False}
    events = {"enabled": True, "filetype": "regular", "filename": "eve-%Y-%m-%d.json"}
    loaded = {**tenants, _IDLE_TENANT_ID: IDLE_TENANT}
    return _yaml(
        {
            **_detection(rules),
            **_MEMCAPS,
            "security": {"lua": _LUA},
            "luajit": {"states": 1},  # only the size of a pool, which would keep unused states in memory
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
                "tenants": [{"id": number, "yaml": name} for number, name in loaded.items()],
                "mappings": [{"vlan-id": vlan, "tenant-id": vlan} for vlan in tenants],
            },
            "unix-command": {"enabled": True, "filename": f"{HOME}/{SOCKET}"},
            "action-order": ["alert", "pass", "drop", "reject"],  # the script decides before "reject"
            "exception-policy": "drop-flow",  # fail closed when out of memory
            "stream": {
                "inline": True,
                "midstream-policy": "reject",
                "checksum-validation": False,  # conntrack has done that
                "memcap": "128mb",
                # The default region size would drop a connection that loses a packet in a large window.
                "reassembly": {"depth": 0, "memcap": "256mb", "max-region-size": 0},
            },
            "flow-timeouts": {"tcp": {"established": IDLE, "closed": 60}},
            "app-layer": {
                "error-policy": "reject",
                "protocols": _only_parser("tls", {"ja3-fingerprints": False, "ja4-fingerprints": False}),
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
    """Return the configuration of a passive Suricata that logs HTTP requests on ``link`` to ``events``."""
    capture = {"threads": 1, "use-mmap": True, "checksum-checks": False, "ring-size": 8192, "cluster-id": 82}
    output = {"enabled": True, "filetype": "regular", "filename": events}
    libhtp = {"default-config": {"lzma-enabled": False}}
    return _yaml(
        {
            **dict.fromkeys(_UNUSED, os.devnull),
            **_MEMCAPS,
            "runmode": "workers",
            "af-packet": [{"interface": link, **capture}],
            "unix-command": {"enabled": True, "filename": f"{HOME}/{SOCKET}"},
            "exception-policy": "ignore",
            "stream": {
                "inline": True,
                "midstream": True,
                "checksum-validation": False,
                "memcap": "64mb",
                "reassembly": {"depth": 0, "memcap": "256mb"},
            },
            "app-layer": {"protocols": _only_parser("http", {"memcap": "64mb", "libhtp": libhtp})},
            "coredump": {"max-dump": 0},
            "stats": {"enabled": False},
            "logging": {"default-log-level": "error", "outputs": [{"console": {"enabled": True}}]},
            "outputs": [{"eve-log": {**output, "types": [{"http": {"extended": True}}]}}],
        }
    )


def _only_parser(name: str, options: dict[str, Any]) -> dict[str, Any]:
    return {**{each: {"enabled": False} for each in _PARSERS}, name: {"enabled": True, **options}}


def _detection(rules: str) -> dict[str, Any]:
    return {"default-rule-path": HOME, "rule-files": [rules], **dict.fromkeys(_UNUSED, os.devnull)}


def _yaml(document: dict[str, Any]) -> str:
    return f"%YAML 1.1\n---\n{json.dumps(document, indent=2)}\n"


class EventLog(msgspec.Struct, frozen=True):
    """Suricata's daily event logs. Pod traffic determines their size, and Suricata never deletes them."""

    directory: Path
    limit: int = 100_000_000  # bytes of all files together

    def trim(self) -> None:
        """Delete the oldest files to meet the limit. Truncate the newest if it alone exceeds it."""
        total = 0
        for age, path in enumerate(sorted(self.directory.glob("eve-*.json"), reverse=True)):
            with suppress(OSError):
                total += path.lstat().st_size
                if total > self.limit and age:
                    path.unlink()
                elif total > self.limit:
                    os.close(os.open(path, os.O_WRONLY | os.O_TRUNC | os.O_NOFOLLOW | os.O_NONBLOCK))
