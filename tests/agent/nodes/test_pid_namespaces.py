"""The agent tells its own changes from those of a program that has the same PID in another namespace."""

import asyncio
import subprocess
import sys
from ipaddress import ip_address

import pytest

from agent.features.encryption.wireguard import routing
from agent.host import netlink_framing as framing
from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.host.nft import Table
from agent.net.tunnels import Tunnels
from tests.support.nft import HOST_NFT, use_as_nft
from tests.support.ovs import Namespace, unique
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab
AS_PID_1 = "unshare --pid --kill-child"


async def repair_routes():
    netlink, changed = Netlink(), asyncio.Event()
    netlink.watch.follow(HostSubscription(changed.set, routing_tables=(routing.ROUTING_TABLE,)))
    await netlink.watch.start()
    for damage in ("ip rule del table 140", "ip route del default table 140", "true"):
        await changed.wait()
        await netlink.run(lambda ipr: routing.lead(ipr, Tunnels("geneve", 0), 1, [ip_address("127.0.0.1")]))
        changed.clear()
        await asyncio.to_thread(subprocess.run, f"{AS_PID_1} {damage}".split(), check=True)
    netlink.close()


def test_pid_1_notices_and_logs_what_another_pid_1_deletes():
    code = f"import asyncio, {__name__} as test; asyncio.run(test.repair_routes())"
    with Namespace(unique("pid")) as host:
        command = host.command(*AS_PID_1.split(), sys.executable, "-c", code)
        done = subprocess.run(command, capture_output=True, text=True, timeout=stretched(30))
    assert done.returncode == 0, done.stderr
    assert done.stderr.splitlines() == [
        f"Another process has deleted a {kind} of routing table 140: restoring it"
        for kind in ("rule", "route")
    ]


@pytest.mark.parametrize("port_is_taken", [False, True])
async def test_only_the_other_nft_with_pid_1_disturbs_a_table(port_is_taken, tmp_path, monkeypatch):
    use_as_nft(f'exec {AS_PID_1} {HOST_NFT} "$@"', tmp_path, monkeypatch)
    with Namespace(unique("pid")) as host, inside(host.path), framing.open_socket(framing.NETFILTER) as other:
        if port_is_taken:
            other.bind((1, 0))
        netlink, table = Netlink(), Table("inet antrea-own")
        try:
            netlink.watch.follow(HostSubscription(tables=(table,)))
            await netlink.watch.start()
            await table.replace("chain own {\n}\n")
            assert not table.disturbed()
            host.run("nft", "flush ruleset")
            await eventually(table.disturbed)
        finally:
            netlink.close()
