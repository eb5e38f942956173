"""Parse ``prevResult``, the runtime's copy of an earlier ADD result."""

from __future__ import annotations

import ipaddress

import msgspec

from agent.core.cni.errors import DECODING_FAILURE, INVALID_NETWORK_CONFIG, UNSUPPORTED_FIELD, CNIError
from agent.core.cni.requests import Request
from agent.net.model import IPInterface


class _Interface(msgspec.Struct):
    name: str | None = None
    mac: str | None = None
    sandbox: str | None = None


class _IP(msgspec.Struct):
    address: str | None = None
    interface: int | None = None


class _Result(msgspec.Struct):
    interfaces: list[_Interface] | None = None
    ips: list[_IP] | None = None


def previous_result(request: Request) -> tuple[set[IPInterface], str]:
    """Return the addresses and MAC of the Pod's interface from ``prevResult``. Raises CNIError."""
    if bytes(request.config.prev_result) in (b"", b"null"):
        raise CNIError(UNSUPPORTED_FIELD, "Network configuration does not support prevResult=null")
    try:
        previous = msgspec.json.decode(request.config.prev_result, type=_Result)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise CNIError(DECODING_FAILURE, f"Failed to decode prevResult: {error}") from error
    interfaces = previous.interfaces or []
    # The host end of the veth pair has no sandbox, and may have the same name.
    index = next(
        (i for i, entry in enumerate(interfaces) if entry.name == request.ifname and entry.sandbox), None
    )
    if index is None:
        raise CNIError(
            INVALID_NETWORK_CONFIG,
            f"prevResult does not match network configuration: it has no interface {request.ifname}",
        )
    try:
        addresses = {
            ipaddress.ip_interface(entry.address or "")
            for entry in previous.ips or ()
            if entry.interface is None or entry.interface == index
        }
    except ValueError as error:
        raise CNIError(DECODING_FAILURE, f"Failed to decode prevResult: {error}") from error
    return addresses, interfaces[index].mac or ""
