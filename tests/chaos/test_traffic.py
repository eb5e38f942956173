"""A probe does not blame the network for its own failure."""

import socket

from lab.probing.ports import SourcePorts
from tests.chaos.traffic import bind_next_port


def test_a_probe_skips_a_source_port_that_is_in_use(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as other, socket.socket() as probe:
        _, taken = other.getsockname()
        (tmp_path / "next").write_text(str(taken))
        bind_next_port(probe, "127.0.0.1", SourcePorts(tmp_path / "next"))
        assert probe.getsockname()[1] > taken
