"""Build conntrack entries, and create them in the kernel's table of the current network namespace."""

from ipaddress import ip_address

from agent.core.conntrack.entries import ANSWERED, ESTABLISHED, Entry
from agent.datapath.pipeline.registers import ZONE
from agent.host import conntrack
from agent.host.netlink_framing import NESTED, attribute

TCP, UDP, SCTP = 6, 17, 132
OPEN = {"protocol": TCP, "status": ANSWERED, "tcp_state": ESTABLISHED}
_STATUS, _TIMEOUT, _CONFIRMED = 3, 7, 8


def _split(place):
    ip, _, port = place.rpartition(":")
    return ip_address(ip).packed, int(port)


def entry(source, destination, responder=None, *, protocol=UDP, zone=None, reply_to=None, **fields):
    """Return an entry, by default in the bridge's zone. A place is "IP:PORT", without brackets for IPv6."""
    client = _split(source)
    zone = ZONE[4 if len(client[0]) == 4 else 6] if zone is None else zone
    reply_to = ip_address(reply_to).packed if reply_to else client[0]
    return Entry(
        zone, protocol, *client, *_split(destination), *_split(responder or destination), reply_to, **fields
    )


def create(entries):
    def request(each):
        ports = each.responder_port, each.source_port
        if each.protocol in (1, 58):  # the reply has the same ID and the next or previous type
            ports = each.source_port, each.port + (-8 if each.protocol == 1 else 1) * 256
        reply = conntrack.encode_tuple(each.protocol, each.responder, ports[0], each.reply_to, ports[1])
        numbers = {_STATUS: each.status | _CONFIRMED, _TIMEOUT: 600, conntrack.MARK: each.mark}
        return conntrack.Operation.CREATE, each.version, (
            attribute(conntrack.ORIGINAL | NESTED, conntrack.encode_tuple(*each.key[1:]))
            + attribute(conntrack.REPLY | NESTED, reply)
            + attribute(conntrack.ZONE, each.zone.to_bytes(2))
            + b"".join(attribute(kind, value.to_bytes(4)) for kind, value in numbers.items())
        )  # fmt: skip

    assert conntrack.execute(map(request, entries)) == {}
