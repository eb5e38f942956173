"""Actions that give a request the addresses and ports that it had before NAT."""

from __future__ import annotations

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.pipeline import registers as r

REQUEST = m.ct_state("-rpl-inv+trk")
# A request that bypasses Services, whose source port ``Builder.commit`` may have changed.
PORT_TRANSLATED = m.match(m.ct_state("-rpl-inv+trk+snat"), r.SERVICE_MARK.match(0))
# The matches for all requests that may differ from what the client sent.
TRANSLATED_REQUESTS = (m.match(REQUEST, r.SERVICE_MARK.match(1)), PORT_TRANSLATED)

_RESTORE_ADDRESS = {4: a.move(f.CT_NW_DST, f.IPV4_DST), 6: a.move(f.CT_IPV6_DST, f.IPV6_DST)}


def undo_dnat(version: int, ports: tuple[f.Field, f.Field] | None = (f.TCP_SRC, f.TCP_DST)) -> bytes:
    """Return the actions. ``ports`` has the protocol's source and destination port fields, if any.

    DNAT also changes the source port if conntrack has another connection from that port to the endpoint.
    """
    if ports is None:
        return _RESTORE_ADDRESS[version]
    return _RESTORE_ADDRESS[version] + a.move(f.CT_TP_SRC, ports[0]) + a.move(f.CT_TP_DST, ports[1])
