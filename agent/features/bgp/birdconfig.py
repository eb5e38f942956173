"""Render BIRD's configuration. Names of Kubernetes objects never appear in it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from agent.features.bgp.bird import EGRESS_PREFIX
from agent.features.bgp.peering import Peering, Session
from agent.features.bgp.policy import Spec
from agent.features.bgp.routes import EGRESS_IP, Route

RECOVERY_SECONDS = 10  # after a restart of BIRD, an unreachable peer delays all updates for this long
_INTERNAL_TTL = 255


def render(peering: Peering, routes: Sequence[Route]) -> bytes:
    """Return the configuration. It imports no routes, and has no protocol that writes to the kernel."""
    sessions = [session for session in peering.sessions.values() if session.password is not None]
    lines = [
        "log stderr { info, remote, warning, error, auth, fatal, bug };",
        f"router id {peering.router_id};",
        f"graceful restart wait {RECOVERY_SECONDS};",
        "protocol device {}",
        *_static_protocols(routes),
    ]
    if any(session.peer.bfd.enabled for session in sessions):
        lines.append("protocol bfd {}")
    for session in sessions:
        options = (f"  {option};" for option in _options(peering.policy.spec, session))
        lines += [f"protocol bgp {session.name} {{", *options, "}"]
    return "\n".join([*lines, ""]).encode("latin-1")  # keeps the bytes of passwords


def _static_protocols(routes: Sequence[Route]) -> Iterator[str]:
    protocols: dict[tuple[str, int], list[str]] = {("routes4", 4): [], ("routes6", 6): []}
    for route in routes:
        name = EGRESS_PREFIX + route.packed.hex() if route.type == EGRESS_IP else f"routes{route.version}"
        protocols.setdefault((name, route.version), []).append(f"  route {route.prefix} blackhole;")
    for (name, version), lines in protocols.items():
        yield from (f"protocol static {name} {{", f"  ipv{version};", *lines, "}")


def _options(spec: Spec, session: Session) -> Iterator[str]:
    peer, bfd = session.peer, session.peer.bfd
    internal = peer.asn == spec.local_asn
    ttl = _INTERNAL_TTL if internal and peer.multihop_ttl == 1 and not session.on_link else peer.multihop_ttl
    yield f"local port {spec.listen_port} as {spec.local_asn}"
    yield f"neighbor {session.address} port {peer.port} as {peer.asn}"
    yield "direct" if ttl == 1 else f"multihop {ttl}"
    if session.on_link or (ttl > 1 and bfd.enabled):  # BIRD requires it for multihop BFD
        yield f"source address {session.node_ip}"
    if spec.confederation.identifier:
        yield f"confederation {spec.confederation.identifier}"
        if peer.asn in spec.confederation.members and not internal:
            yield "confederation member yes"
    if session.password:
        yield f'password "{session.password.decode("latin-1")}"'
    yield f"hold time {peer.hold_time_seconds}"
    if peer.keepalive_interval_seconds:
        yield f"keepalive time {peer.keepalive_interval_seconds}"
    yield "connect delay time 1"
    yield f"connect retry time {peer.connect_retry_seconds}"
    idle = peer.idle_hold_time_after_reset_seconds
    yield f"error wait time {idle}, {idle}"
    yield f"graceful restart {'on' if peer.graceful_restart_enabled else 'off'}"
    yield f"graceful restart time {peer.graceful_restart_time_seconds}"
    if bfd.enabled:
        yield (
            f"bfd {{ min rx interval {bfd.min_receive_interval_milliseconds} ms; "
            f"min tx interval {bfd.min_transmit_interval_milliseconds} ms; "
            f"multiplier {bfd.detection_multiplier}; }}"
        )
    yield f"ipv{session.address.version} {{ import none; export all; next hop self; }}"
