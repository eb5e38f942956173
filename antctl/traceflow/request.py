"""Build a Traceflow spec from command-line flags, with upstream's rules and error messages."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Mapping
from typing import Any

from antctl.connections.arguments import SERVICE
from antctl.errors import CommandError

LIVE, DROPPED = "live-traffic", "dropped-only"  # flags
PROBLEM = "error when filling up Traceflow config"
PROTOCOLS = {"icmp": 1, "tcp": 6, "udp": 17}
# What a flow may say of a port or the like: protocol and field.
FIELDS = {
    "tcp_src": ("tcp", "srcPort"),
    "tcp_dst": ("tcp", "dstPort"),
    "tcp_flags": ("tcp", "flags"),
    "udp_src": ("udp", "srcPort"),
    "udp_dst": ("udp", "dstPort"),
}
WORDS = ("ip", "ipv6", *PROTOCOLS)


def spec(flags: Mapping[str, str], has_pod: Callable[[str, str], bool]) -> tuple[str, dict[str, Any]]:
    """Return a name prefix made of source and destination, and the Traceflow's spec. Raises CommandError.

    ``has_pod`` reports whether a Pod exists; if not, the destination is taken as a Service.
    """
    default = flags.get("namespace", "default")
    sender, sender_name = _end(
        flags.get("source", ""),
        "source should be in the format of Namespace/Pod or Pod, or an IP address",
        default,
    )
    if "ip" in sender and LIVE not in flags:
        raise CommandError(f"{PROBLEM}: source must be a Pod if not a live-traffic Traceflow")
    receiver, receiver_name = _end(
        flags.get("destination", ""),
        "destination should be in the format of Namespace/Pod, Pod, Namespace/Service or Service",
        default,
    )
    if "pod" in receiver and (SERVICE in flags or not has_pod(receiver["namespace"], receiver["pod"])):
        receiver["service"] = receiver.pop("pod")
    if "pod" not in sender and "pod" not in receiver:
        raise CommandError(f"{PROBLEM}: one of source and destination must be a Pod")
    found: dict[str, Any] = {
        "source": sender,
        "destination": receiver,
        "packet": _packet(flags.get("flow", "")),
    }
    found |= {
        field: True for flag, field in ((LIVE, "liveTraffic"), (DROPPED, "droppedOnly")) if flag in flags
    }
    return f"{sender_name}-to-{receiver_name}".replace("::", "-").replace(":", "-"), found


def local_spec(
    flags: Mapping[str, str], has_pod: Callable[[str, str], bool], default: str
) -> tuple[str, str, dict[str, Any]]:
    """Return the Namespace, name and spec of a LocalTraceflow. Raises CommandError.

    The Namespace is the traced Pod's, or ``default``. A destination in another Namespace is a Service.
    """
    ends = (_end(flags.get(end, ""), f"invalid {end}", default)[0] for end in ("source", "destination"))
    own = next((end["namespace"] for end in ends if "pod" in end), default)
    return own, *spec(
        {"namespace": own, **flags}, lambda namespace, name: namespace == own and has_pod(own, name)
    )


def _end(text: str, problem: str, default: str) -> tuple[dict[str, str], str]:
    """Parse a source or destination. Return its spec fields and its part of the Traceflow's name."""
    if not text:
        return {}, "any"
    try:
        address = str(ipaddress.ip_address(text))
        return {"ip": address}, address
    except ValueError:
        pass
    parts = text.split("/")
    if len(parts) > 2 or (len(parts) == 2 and not all(parts)):
        raise CommandError(f"{PROBLEM}: {problem}")
    namespace = parts[0] if len(parts) == 2 else default
    return {"namespace": namespace, "pod": parts[-1]}, "-".join(parts)


def _packet(flow: str) -> dict[str, Any]:
    """Parse a packet description such as ``tcp,tcp_dst=80``."""
    fields: dict[str, int] = {}
    problem = f"{PROBLEM}: failed to parse flow: error when parsing the flow"
    for part in filter(None, flow.replace(" ", "").split(",")):
        key, equals, value = part.partition("=")
        if equals and (not key or not value or "=" in value):
            raise CommandError(f"{problem}: {part} is not valid in flow")
        try:
            fields[key] = int(value) if equals else 0
        except ValueError:
            text = f'{problem}: strconv.Atoi: parsing "{value}": invalid syntax'
            raise CommandError(text) from None
        if key not in (FIELDS if equals else WORDS):
            raise CommandError(
                f"{problem}: {part} is not valid in flow: it takes {', '.join(WORDS)}, "
                f"and with a number {', '.join(f'{name}=' for name in FIELDS)}"
            )
    named = sorted(
        {word for word in PROTOCOLS if word in fields} | {FIELDS[key][0] for key in fields if key in FIELDS}
    )
    if len(named) > 1:
        raise CommandError(f"{problem}: a packet is of one protocol, not of {' and '.join(named)}")
    ipv6 = "ipv6" in fields
    protocol = next((number for word, number in PROTOCOLS.items() if word in fields), None)
    header = {} if protocol is None else {"nextHeader" if ipv6 else "protocol": protocol}
    transport: dict[str, dict[str, int]] = {}
    for word, (protocol_name, field) in FIELDS.items():
        if word in fields:
            transport.setdefault(protocol_name, {})[field] = fields[word]
    return {"ipv6Header" if ipv6 else "ipHeader": header, "transportHeader": transport}
