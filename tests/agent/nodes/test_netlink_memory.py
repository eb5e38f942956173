"""Large netlink dumps do not stay in memory under the daemons' garbage collection policy."""

import sys

import pytest

from tests.support.ovs import Namespace, unique

PROGRAM = """
import asyncio, gc, weakref
from agent.host.netlink import Netlink
from runtime import garbage

def dump(ipr):
    messages = list(ipr.get_routes(table=254))
    gc.collect()
    return [weakref.ref(message) for message in messages]

async def main():
    netlink = Netlink(timeout=200)
    garbage.configure_gc()
    references = await netlink.run(dump)
    gc.collect()
    print(len(references), sum(reference() is not None for reference in references))

asyncio.run(main())
"""


@pytest.mark.lab
def test_the_messages_of_a_large_dump_are_freed(tmp_path):
    routes = tmp_path / "routes"
    routes.write_text("".join(f"route add blackhole 10.0.{n >> 8}.{n & 255}\n" for n in range(2000)))
    with Namespace(unique("dump")) as namespace:
        namespace.run("ip", "-batch", str(routes))
        assert namespace.run(sys.executable, "-c", PROGRAM).split() == ["2000", "0"]
