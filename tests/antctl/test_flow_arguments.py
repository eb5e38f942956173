"""The port and protocol in the destination of a flow query."""

from __future__ import annotations

import pytest

from antctl.errors import CommandError
from antctl.flows.arguments import with_port
from apis.flow.query import FlowQuery


@pytest.mark.parametrize(
    ("destination", "protocol", "port"),
    [("dns:53", "", "53/tcp"), ("dns:53", "udp", "53"), ("dns:53/tcp", "tcp,udp", "53/tcp")],
)
def test_tcp_is_the_default_only_without_a_protocol(destination: str, protocol: str, port: str) -> None:
    query = with_port(FlowQuery(destination=destination, protocol=protocol))
    assert query == FlowQuery(destination="dns", protocol=protocol, port=port)


def test_a_very_long_port_is_rejected() -> None:
    with pytest.raises(CommandError, match="not between 1 and 65535"):
        with_port(FlowQuery(destination="dns:" + "9" * 5000))
