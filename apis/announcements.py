"""The Pod condition in which an agent announces a Pod's addresses before kubelet reports them.

Its message is JSON, such as ``{"ips":["10.10.1.7"],"replaces":["10.10.1.2"]}``. Teams cannot write a Pod's
status, and an admission policy limits each agent to the Pods of its own Node.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from apis.addresses import to_bytes
from apis.kubernetes.core import ANNOUNCED, PodStatus


class Announcement(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """The addresses of a Pod's current sandbox: one for each IP family, or none if it has lost them.

    ``replaces`` has the addresses of earlier sandboxes, which kubelet may still report. If kubelet reports
    any others, the announcement is outdated, as after a rollback to an agent that does not announce.
    """

    ips: tuple[str, ...] = ()
    replaces: tuple[str, ...] = ()

    def condition(self) -> dict[str, str]:
        message = msgspec.json.encode(self).decode()
        return {"type": ANNOUNCED, "status": "True" if self.ips else "False", "message": message}


_decode = msgspec.json.Decoder(Announcement).decode


def announcement(status: PodStatus) -> Announcement | None:
    """Return the Pod's announcement, or None if it has no valid one."""
    for condition in status.conditions or ():
        if condition.type == ANNOUNCED:
            try:
                found = _decode(condition.message or "")
                if not all(map(_is_pod_address, found.ips)):
                    return None
            except (ValueError, msgspec.DecodeError, RecursionError):
                return None
            families = {":" in ip for ip in found.ips}
            return found if len(families) == len(found.ips) else None
    return None


def _is_pod_address(ip: str) -> bool:
    """Return whether it is a routable unicast address, and not an IPv4-mapped one. Raises ValueError."""
    address = to_bytes(ip)  # faster than the ipaddress module, and this runs for each Pod event
    if ":" in ip:
        return any(address[:10]) and not (address[0] == 0xFF or b"\xfe\x80" <= address < b"\xfe\xc0")
    return not (address[12] in (0, 127) or 224 <= address[12] < 240 or ip == "255.255.255.255")


def reported_addresses(status: PodStatus) -> tuple[str, ...]:
    """Return the addresses that kubelet has reported."""
    return tuple([each.ip for each in status.pod_ips or ()])


def overrides(announced: Announcement, reported: tuple[str, ...]) -> bool:
    """Return whether the announcement is newer than the addresses that kubelet has reported."""
    return all(ip in announced.replaces for ip in reported)


def current_addresses(status: PodStatus) -> tuple[str, ...]:
    """Return the addresses by which policies match the Pod."""
    announced, reported = announcement(status), reported_addresses(status)
    return announced.ips if announced is not None and overrides(announced, reported) else reported


def pod_addresses(pod: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the current addresses of a Pod that was decoded from JSON."""
    return current_addresses(msgspec.convert(pod.get("status") or {}, PodStatus))
