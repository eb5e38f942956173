"""Decode TrafficControl objects, and decide which of them apply to a Pod."""

from __future__ import annotations

import hashlib
import ipaddress
import re
from collections.abc import Collection, Iterable, Mapping
from typing import Literal

import msgspec

from agent.datapath.ovs.ports import LAYER7_PREFIX
from agent.net.model import IPAddress
from agent.net.wellknown import TUNNEL_PORTS
from apis.kubernetes.meta import IdentityMeta
from apis.labels import LabelSelector, Selector, SelectorError, from_label_selector, literal_selector

Action = Literal["Mirror", "Redirect"]
Direction = Literal["Ingress", "Egress", "Both"]

_DEVICE_NAME = re.compile(r"\w[\w.-]{0,14}", re.ASCII)
_RESERVED_NAMES = ("all", "default", "ovs-system", "ovs-netdev")


class Metadata(IdentityMeta):
    creation_timestamp: str = ""
    labels: dict[str, str] | None = None


class _Port(msgspec.Struct, rename="camel"):
    """The fields of all kinds of ports."""

    name: str = ""
    remote_ip: str = msgspec.field(default="", name="remoteIP")
    destination_port: int = 0
    vni: int = 0
    key: int | None = None
    session_id: int = msgspec.field(default=0, name="sessionID")
    version: int = 1
    index: int = 0
    dir: int = 0
    hardware_id: int = msgspec.field(default=0, name="hardwareID")


class _AppliedTo(msgspec.Struct, rename="camel"):
    pod_selector: LabelSelector | None = None
    namespace_selector: LabelSelector | None = None


class _Spec(msgspec.Struct, rename="camel"):
    applied_to: _AppliedTo
    direction: Direction
    action: Action
    target_port: dict[str, _Port]
    return_port: dict[str, _Port] | None = None


class _Object(msgspec.Struct):
    metadata: Metadata


class _TrafficControl(_Object):
    spec: _Spec


class PortSpec(msgspec.Struct, frozen=True):
    """A desired OVS port. ``type`` is the interface type in OVSDB, which is empty for an existing device."""

    name: str
    type: str
    options: tuple[tuple[str, str], ...] = ()
    remote: IPAddress | None = None  # of a tunnel
    udp_port: int = 0  # of a VXLAN or Geneve tunnel

    def __str__(self) -> str:
        if self.remote is not None:
            return f"{self.type} tunnel to {self.remote}"
        return f"{'internal port' if self.type else 'device'} {self.name}"


class Control(msgspec.Struct, frozen=True):
    """A TrafficControl. An invalid one has a ``problem`` and no ports, but still selects its Pods."""

    name: str
    uid: str
    created: str
    action: Action
    direction: Direction
    pods: Selector | None
    namespaces: Selector | None
    ports: tuple[PortSpec, ...]  # the target, and for Redirect the return port
    problem: str = ""

    def selects(
        self,
        labels: Mapping[str, str] | None,
        namespace_labels: Mapping[str, str] | None,
        ips: Collection[IPAddress],
    ) -> bool:
        """Return whether it applies to a Pod. The remote end of its tunnels is exempt, to prevent a loop."""
        return (
            (self.pods is not None or self.namespaces is not None)
            and (self.pods is None or self.pods.matches(labels))
            and (self.namespaces is None or self.namespaces.matches(namespace_labels))
            and not any(port.remote in ips for port in self.ports)
        )


def by_precedence(controls: Iterable[Control]) -> list[Control]:
    """Sort by age, then by name. The order depends only on the objects, so all Nodes agree."""
    return sorted(controls, key=lambda control: (control.created, control.name))


def read_metadata(raw: bytes | msgspec.Raw) -> Metadata:
    return msgspec.json.decode(raw, type=_Object).metadata


def read_control(raw: bytes | msgspec.Raw) -> Control:
    """Decode a TrafficControl. Raises DecodeError only for an object that the CRD's schema rejects."""
    found = msgspec.json.decode(raw, type=_TrafficControl)
    meta, spec = found.metadata, found.spec
    selectors = spec.applied_to.pod_selector, spec.applied_to.namespace_selector
    ports: tuple[PortSpec, ...] = ()
    problem = ""
    try:
        pods, namespaces = map(from_label_selector, selectors)
    except SelectorError as error:
        pods, namespaces = (None if each is None else literal_selector(each) for each in selectors)
        problem = f"spec.appliedTo: {error}"
    else:
        try:
            ports = _ports(spec)
        except ValueError as error:
            problem = str(error)
    return Control(
        meta.name,
        meta.uid,
        meta.creation_timestamp,
        spec.action,
        spec.direction,
        pods,
        namespaces,
        ports,
        problem,
    )


def _ports(spec: _Spec) -> tuple[PortSpec, ...]:
    target = _port("spec.targetPort", spec.target_port)
    if spec.action == "Mirror":
        return (target,)
    if not spec.return_port:
        raise ValueError("a Redirect needs spec.returnPort; name the port on which packets come back")
    return target, _port("spec.returnPort", spec.return_port)


def _port(field: str, choice: Mapping[str, _Port]) -> PortSpec:
    [(kind, port)] = choice.items()
    field = f"{field}.{kind}"
    if kind not in ("ovsInternal", "device"):
        return _tunnel(field, kind, port)
    if not _DEVICE_NAME.fullmatch(port.name):
        raise ValueError(
            f"{field}.name {port.name[:40]!r} is invalid; use up to 15 letters, digits, '.', '_' or '-'"
        )
    if port.name in _RESERVED_NAMES or port.name.startswith(LAYER7_PREFIX):
        raise ValueError(f"{field}.name {port.name!r} is reserved; choose another name")
    return PortSpec(port.name, "" if kind == "device" else "internal")


def _tunnel(field: str, kind: str, port: _Port) -> PortSpec:
    try:
        remote = ipaddress.ip_address(port.remote_ip)
    except ValueError:
        remote = None
    if (
        remote is None
        or "%" in port.remote_ip
        or remote.is_unspecified
        or remote.is_multicast
        or remote.is_loopback
    ):
        raise ValueError(f"{field}.remoteIP {port.remote_ip[:50]!r} must be another host's unicast IP")
    options: dict[str, object] = {"remote_ip": remote}
    udp_port = 0
    if kind in ("geneve", "vxlan"):
        udp_port = port.destination_port or TUNNEL_PORTS[kind]
        options |= {"dst_port": udp_port, "key": port.vni}
        if remote.version == 6:
            options["csum"] = "true"  # Linux drops UDP over IPv6 without a checksum
    elif kind == "erspan":
        options |= _erspan_options(field, port)
    elif kind != "gre":
        raise ValueError(f"{field} is unknown to this version of the agent")
    elif port.key is not None:
        options["key"] = port.key
    pairs = tuple(sorted((key, str(value)) for key, value in options.items()))
    name = f"{kind}-{hashlib.sha256(msgspec.json.encode(pairs)).hexdigest()[:8]}"
    return PortSpec(
        name, f"ip6{kind}" if remote.version == 6 and not udp_port else kind, pairs, remote, udp_port
    )


def _erspan_options(field: str, port: _Port) -> dict[str, object]:
    for name, value, bits in (("index", port.index, 20), ("hardwareID", port.hardware_id, 6)):
        if not 0 <= value < 1 << bits:
            raise ValueError(f"{field}.{name} must be between 0 and {(1 << bits) - 1}")
    options: dict[str, object] = {"erspan_ver": port.version, "key": port.session_id}
    # OVS parses the index and the hardware ID as hexadecimal numbers.
    if port.version == 1:
        return options | {"erspan_idx": f"{port.index:x}"}
    return options | {"erspan_dir": port.dir, "erspan_hwid": f"{port.hardware_id:x}"}
