"""Only the XDP program that Open vSwitch uses is detached, and only from the agent's devices."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from agent.container.clean_node import remove_network_state
from agent.datapath.pipeline import unixctl
from agent.features.afxdp.switching import PortSwitch
from agent.host import xdp
from agent.host.hostrules import HOST_ENDS
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside

pytestmark = pytest.mark.lab

# Each device's link group, and its program from libxdp, which Open vSwitch depends on.
DEVICES = {
    "left": (HOST_ENDS, "xsk_def_xdp_prog.o"),
    "other-program": (HOST_ENDS, "xdp-dispatcher.o"),
    "other-device": (0, "xsk_def_xdp_prog.o"),
}


@pytest.fixture(autouse=True)
def devices() -> Iterator[None]:
    with Namespace(unique("xdp")) as made, inside(made.path):
        for name, (group, program) in DEVICES.items():
            path = str(next(Path("/usr/lib").glob(f"*-linux-gnu/bpf/{program}")))
            made.run("ip", "link", "add", "name", name, "group", str(group), "type", "veth")
            function = xdp.SOCKET_PROGRAM if program.startswith("xsk") else "xdp_pass"
            made.run("ip", "link", "set", "dev", name, "xdpdrv", "object", path, "program", function)
        yield


def with_program() -> set[str]:
    return {name for name, device in xdp.read_devices().items() if device.has_program}


def test_another_program_stays_attached() -> None:
    assert with_program() == DEVICES.keys()
    assert xdp.detach_socket_program("left")
    assert not xdp.detach_socket_program("other-program")
    assert xdp.detach_socket_program("deleted")
    assert with_program() == DEVICES.keys() - {"left"}


def test_uninstalling_detaches_what_a_killed_vswitchd_has_left() -> None:
    remove_network_state(["antrea-gw0", "br-int"])
    assert with_program() == DEVICES.keys() - {"left"}


async def test_open_ports_without_their_program_are_found(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def deaf() -> list[str]:
        return await switch.find_deaf({name: xdp.read_devices()[name] for name in DEVICES})

    switch = PortSwitch(SimpleNamespace(run_dir=tmp_path))
    show = AsyncMock(return_value="".join(f"    {name} 3/4: (afxdp: n_rxq=1)\n" for name in DEVICES))
    monkeypatch.setattr(unixctl, "call", show)
    assert await deaf() == ["other-program"]
    xdp.detach_socket_program("left")
    assert await deaf() == ["left", "other-program"]
    show.return_value = ""  # a starting vswitchd has not opened them yet
    assert await deaf() == []
    show.side_effect = unixctl.UnixctlError("no vswitchd runs")
    assert await deaf() == []
