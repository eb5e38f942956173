"""Convert between controlplane.antrea.io/v1beta2 protobuf messages and this package's objects.

An undecodable message raises WireError, which restarts the stream. An invalid value (a five-byte address, a
prefix length of 200) is logged and matches nothing; the rest of the object is used.
"""

from __future__ import annotations

import hashlib
import ipaddress
import math
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any

from google.protobuf.message import DecodeError, Message
from msgspec.structs import replace

from agent.core.policies import groups, identities
from agent.core.policies.blocks import networks
from agent.core.policies.groups import Group, GroupPatch
from agent.core.policies.objects import IPBlock, Kind, Peer, Policy, Rule, Service
from agent.net.model import Action, Direction, IPNetwork, L7Protocol, PolicyReference, Precedence, ServiceName
from apis import envelope
from apis.controlplane import v1beta2_pb2 as pb
from apis.meta import v1_pb2 as meta_pb
from runtime import log

logger = log.get(__name__)

API_VERSION = "controlplane.antrea.io/v1beta2"


class WireError(ValueError):
    """The bytes are not a valid protobuf message of the expected type."""


def network(net: pb.IPNet) -> IPNetwork:
    """Decode a CIDR and clear its host bits, which the controller does not do. Raises ValueError."""
    ip = groups.address(net.ip)
    kind = ipaddress.IPv4Network if ip.version == 4 else ipaddress.IPv6Network
    return kind((int(ip), net.prefixLength), strict=False)


def group(kind: Kind, raw: bytes) -> Group:
    """Decode a group of any kind. Raises WireError."""
    message = pb.AddressGroup()  # all have the same shape
    _parse(message, raw, kind.singular)
    try:
        groups.check_text(message.metadata.name, message.metadata.uid)
        return groups.make(message.metadata.name, message.metadata.uid, _members(raw, 2))
    except (envelope.EnvelopeError, ValueError) as error:
        raise WireError(f"A body of kind {kind.singular} cannot be read: {error}.") from error


def group_patch(kind: Kind, raw: bytes) -> GroupPatch:
    """Decode a group patch of any kind. Raises WireError."""
    message = pb.AddressGroupPatch()
    _parse(message, raw, f"{kind.singular}Patch")
    return GroupPatch(message.metadata.name, tuple(_members(raw, 2)), tuple(_members(raw, 3)))


def _members(raw: bytes, wanted: int) -> Iterator[bytes]:
    """Yield the encoded members in field number ``wanted`` of an already validated group or patch."""
    tag = wanted << 3 | 2
    at, end = 0, len(raw)
    while at < end:  # all fields of groups and patches are length-delimited
        found = raw[at]
        length, start = raw[at + 1], at + 2
        if length >= 0x80:
            length, start = envelope.read_varint(raw, at + 1)
        at = start + length
        if found == tag:
            yield raw[start:at]


def metadata(raw: bytes) -> meta_pb.ObjectMeta:
    """Decode only the ObjectMeta, field 1, of any object. Raises WireError."""
    try:
        found = next((value for number, value in envelope.fields(raw) if number == 1), b"")
        return meta_pb.ObjectMeta.FromString(found if isinstance(found, bytes) else b"")
    except (envelope.EnvelopeError, DecodeError) as error:
        raise WireError(f"An object without readable metadata: {error}.") from error


def policy(raw: bytes, known: Mapping[str, Policy] | None = None) -> Policy:
    """Decode a NetworkPolicy. An identical policy in ``known`` is reused, which is the usual case after a
    controller failover. Raises WireError.
    """
    message = pb.NetworkPolicy()
    _parse(message, raw, Kind.NETWORK_POLICY.singular)
    meta = message.metadata
    # It changes with every restart of the controller: not part of the object.
    if meta.resourceVersion:
        meta.resourceVersion = ""
        raw = message.SerializeToString()
    if known and (same := known.get(meta.name)) is not None and same.raw == raw:
        return same
    staged = bool(message.stagedRules)
    if staged:  # ``raw`` keeps them apart, for an older agent that finds it on disk
        message.rules.extend(message.stagedRules)
    _check_text(message)
    source = message.sourceRef
    reference = PolicyReference(
        _shared(source.type), _shared(source.namespace), source.name, _shared(source.uid)
    )
    name, uid = _shared(meta.name), _shared(meta.uid or meta.name)
    applied_to = _shared(tuple(message.appliedToGroups))
    unsupported = _unsupported(message)
    rules: dict[str, Rule] = {}
    known_identities = tuple(message.knownLabelIdentities[:])
    counts = {"In": 0, "Out": 0}
    layer7_names: dict[tuple[object, ...], str] = {}
    for entry in () if unsupported else message.rules:
        precedence = _precedence(message, entry)
        position = counts[entry.direction] if precedence is None else precedence.rule
        counts[entry.direction] += 1
        made = _rule(
            entry, name, reference, applied_to, precedence, position, staged, known_identities, layer7_names
        )
        if message.endsConnections and not staged:
            made = replace(made, ends_connections=True)
        first = rules.setdefault(made.id, made)  # of duplicate rules, keep the first
        if first.identities != made.identities:  # several peers of one rule
            rules[made.id] = replace(first, identities=first.identities | made.identities)
    return Policy(
        name=name,
        uid=uid,
        generation=meta.generation,
        reference=reference,
        rules=tuple(rules.values()),
        applied_to=_shared(frozenset(applied_to).union(*(rule.applied_to for rule in rules.values()))),
        raw=raw,
        unsupported=unsupported,
    )


def rule_of(variant: str) -> str:
    """Return the ID of the policy rule from which a datapath rule was derived, by stripping its suffix."""
    return "/".join(variant.split("/")[:3])


def group_message(value: Group) -> bytes:
    """Encode a group with all its members as protobuf, for the disk and the local API."""
    meta = meta_pb.ObjectMeta(name=value.name)
    if value.uid:
        meta.uid = value.uid
    parts = [envelope.field(1, meta.SerializeToString())]
    parts += [envelope.field(2, member) for member in value.members.values()]
    return b"".join(parts)


@lru_cache(maxsize=512)
def _shared(value: Any) -> Any:
    """Intern a value to save memory: policies have many values in common."""
    return value


def _parse(message: Message, raw: bytes, kind: str) -> None:
    try:
        message.ParseFromString(raw)
    except DecodeError as error:
        raise WireError(f"A body of kind {kind} is not a valid protobuf message: {error}.") from error


def _check_text(message: pb.NetworkPolicy) -> None:
    meta, source = message.metadata, message.sourceRef
    texts = [meta.name, meta.uid, source.type, source.namespace, source.name, source.uid]
    texts += message.appliedToGroups
    for entry in message.rules:
        texts += (entry.direction, entry.action, entry.name, entry.logLabel, *entry.appliedToGroups)
        for peer in (entry.to, getattr(entry, "from")):
            if peer.addressGroups or peer.fqdns or peer.toServices:  # iterating empty fields is slow
                texts += (*peer.addressGroups, *peer.fqdns)
                texts += (text for service in peer.toServices for text in (service.namespace, service.name))
        for service in entry.services:
            texts += (service.protocol, service.port.strVal, service.groupAddress)
        for protocol in entry.l7Protocols:
            texts += _layer7(protocol)
    try:
        groups.check_text(*texts)
    except ValueError as error:
        raise WireError(f"A policy cannot be read: {error}.") from error


def _unsupported(message: pb.NetworkPolicy) -> str:
    """Return why the whole policy cannot be enforced, or an empty string."""
    kind = message.sourceRef.type
    if kind != "K8sNetworkPolicy" and not message.HasField("tierPriority"):
        return f"Policies of type {kind or '(none)'} are not enforced by this version of antrea-py."
    if not math.isfinite(message.priority):
        return f"The policy has the priority {message.priority}, which is no place in an order."
    for entry in message.rules:
        if entry.direction not in ("In", "Out"):
            return f"The policy has a rule of the unknown direction {entry.direction!r}."
        if entry.action and entry.action not in _ACTIONS:
            return f"The policy has a rule with the unknown action {entry.action!r}."
    return ""


def _precedence(message: pb.NetworkPolicy, entry: pb.NetworkPolicyRule) -> Precedence | None:
    if not message.HasField("tierPriority"):
        return None
    return Precedence(message.tierPriority, message.priority, entry.priority)


def _unsupported_reason(entry: pb.NetworkPolicyRule) -> str:
    """Return why this version cannot enforce the rule, or an empty string. See also ``capabilities``."""
    if entry.to.labelIdentities:
        return "label identities can only select sources"
    if entry.l7Protocols and entry.action not in ("", "Allow"):
        return "layer 7 protocols only support Allow"
    return ""


def _rule(
    entry: pb.NetworkPolicyRule,
    name: str,
    reference: PolicyReference,
    applied_to: tuple[str, ...],
    precedence: Precedence | None,
    position: int,
    staged: bool,
    known_identities: tuple[int, ...],
    layer7_names: dict[tuple[object, ...], str],
) -> Rule:
    """Decode a rule. ``layer7_names`` collects the name of the policy's first layer 7 rule for each match."""
    direction = Direction(entry.direction)
    encoded = entry.to if direction is Direction.EGRESS else getattr(entry, "from")
    peer = Peer() if encoded.unknownLabelIdentities else _peer(encoded, reference)
    services = tuple(dict.fromkeys(_service(service) for service in entry.services))
    action = Action(entry.action) if entry.action in _ACTIONS else None
    if action is None and (precedence is not None or not peer.is_empty):
        action = Action.ALLOW  # no action means Allow; with an empty peer it is the synthetic deny rule
    if action is Action.PASS and precedence is not None and precedence.is_baseline:
        action = Action.ALLOW  # no tier follows the baseline
    hindrance = _unsupported_reason(entry)
    per_rule = tuple(entry.appliedToGroups)
    content: tuple[object, ...] = (direction.value, peer, services, action, per_rule)
    # A new ID resets a layer 7 rule's connections, so it depends on the name only to tell two rules apart.
    if staged or not entry.l7Protocols or layer7_names.setdefault(content, entry.name) != entry.name:
        content += (entry.enableLogging, entry.name)
    blocks = identities.NONE
    if encoded.unknownLabelIdentities:
        blocks = identities.unknown(known_identities)
        content += ("unknown identities", position)
    elif encoded.labelIdentities:
        blocks = identities.selected(encoded.labelIdentities)
        content += ("identities", position)
    return Rule(
        identities=blocks,
        id=f"{name}/{direction.value}/{_digest(content)}{'-staged' if staged else ''}",
        policy_name=name,
        policy=reference,
        direction=direction,
        peer=peer,
        networks=networks(peer.ip_blocks),
        services=_shared(services),
        action=action,
        applied_to=per_rule or applied_to,
        enable_logging=entry.enableLogging,
        name=entry.name,
        log_label=entry.logLabel,
        layer7=tuple(map(_layer7, entry.l7Protocols)),
        precedence=precedence,
        staged=staged,
        place=_shared(f"{'egress' if direction is Direction.EGRESS else 'ingress'}[{position}]"),
        unsupported=unenforced(entry.name, hindrance, "by this version of antrea-py") if hindrance else "",
    )


def unenforced(name: str, reason: str, where: str) -> str:
    """Return the policy status message for a rule that is not enforced."""
    return f"{f'The rule {name}' if name else 'A rule'} is not enforced {where}: {reason}."


_ACTIONS = frozenset(action.value for action in Action)


def _digest(content: object) -> str:
    """Hash a rule's content to twelve hex digits, so that its ID is stable across restarts."""
    return hashlib.sha256(repr(content).encode()).hexdigest()[:12]


def _peer(peer: pb.NetworkPolicyPeer, reference: PolicyReference) -> Peer:
    blocks: list[IPBlock] = []
    for block in peer.ipBlocks:
        try:
            excepts: Sequence[pb.IPNet] = getattr(block, "except")
            blocks.append(IPBlock(network(block.cidr), tuple(map(network, excepts)) if excepts else ()))
        except ValueError as error:
            logger.warning("%s has an ipBlock that is left out, it matches nothing: %s", reference, error)
    services = sorted({ServiceName(service.namespace, service.name) for service in peer.toServices})
    return Peer(tuple(sorted(peer.addressGroups)), tuple(blocks), tuple(sorted(peer.fqdns)), tuple(services))


def _layer7(protocol: pb.L7Protocol) -> L7Protocol:
    if protocol.HasField("http"):
        return L7Protocol("http", protocol.http.host, protocol.http.method, protocol.http.path)
    return L7Protocol("tls" if protocol.HasField("tls") else "unknown", protocol.tls.sni)


def _service(service: pb.Service) -> Service:
    port: int | str | None = None
    if service.HasField("port"):
        port = service.port.strVal if service.port.type == 1 else service.port.intVal
    protocol = service.protocol or ("" if isinstance(port, str) else "TCP")
    if protocol in ("TCP", "UDP", "SCTP") and not service.HasField("srcPort"):
        return Service(protocol, port, service.endPort if service.HasField("endPort") else None)
    if protocol == "IGMP":
        return Service(
            protocol,
            group=_igmp_destination(service),
            igmp_type=service.igmpType or None,
            igmp_group=service.groupAddress,
        )
    return Service(
        protocol,
        port,
        service.endPort if service.HasField("endPort") else None,
        service.srcPort if service.HasField("srcPort") else None,
        service.srcEndPort if service.HasField("srcEndPort") else None,
        service.icmpType if service.HasField("icmpType") else None,
        service.icmpCode if service.HasField("icmpCode") else None,
    )


_IGMP_QUERY, _IGMP_REPORT_V3 = 0x11, 0x22
_ALL_HOSTS, _ALL_ROUTERS_V3 = ipaddress.IPv4Address("224.0.0.1"), ipaddress.IPv4Address("224.0.0.22")


def _igmp_destination(service: pb.Service) -> ipaddress.IPv4Address | None:
    """Return the destination IP implied by the IGMP type, because OVS cannot match on the type itself."""
    if service.igmpType == _IGMP_REPORT_V3:
        return _ALL_ROUTERS_V3
    if service.groupAddress:
        try:
            return ipaddress.IPv4Address(service.groupAddress)
        except ValueError:
            logger.warning("%r is not a multicast group, ignoring it", service.groupAddress)
    return _ALL_HOSTS if service.igmpType == _IGMP_QUERY else None
