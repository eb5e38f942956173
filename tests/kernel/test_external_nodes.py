"""A server outside of the cluster on the kernel datapath, with the rights that its systemd unit gives."""

from __future__ import annotations

import dataclasses
import os
import re
import shutil
import signal
from collections.abc import AsyncIterator

import pytest

from lab.handle import Lab
from lab.journal import Journal
from lab.nodes import netns
from lab.nodes.external import DEPLOY, ExternalMachine
from lab.probing import Prober
from runtime.child import Child, ProcessSpec
from tests.e2e import test_external_nodes as userspace
from tests.e2e.externallab import VM_1, Site, probe
from tests.e2e.test_external_nodes import AGENT, SWITCH, answers, connected

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(600)]


@pytest.fixture
async def server(lab: Lab) -> AsyncIterator[tuple[Site, dict[str, Child]]]:
    """It joins the shared lab for one test, and costs the others nothing."""
    allowed = re.findall(r"CAP_(\w+)", (DEPLOY / "antrea-agent.service").read_text())
    limits = ("setpriv", "--no-new-privs", f"--bounding-set=-all,+{',+'.join(allowed).lower()}")
    children: dict[str, Child] = {}

    def supervise(spec: ProcessSpec) -> None:
        if spec.name == AGENT:
            spec = dataclasses.replace(spec, argv=(*limits, *spec.argv))
        children[spec.name] = Child(spec, os.environ)
        children[spec.name].start()

    machine, files = ExternalMachine(lab.directory, lab.directory.facts(), 1), lab.directory.node("vm-1")
    async with lab.client() as client:
        with Prober(lab.directory.probe_ports) as prober:
            site, journal = Site(lab, client, prober), Journal(files.journal)
            try:
                await machine.start(client, journal, supervise)
                await machine.wait_ready(client, 300)
                yield site, children
            finally:
                for child in reversed(children.values()):
                    await child.stop()
                    print(child.spec.log.read_text()[-2000:])
                await netns.remove(lab.directory.node_netns("vm-1"), journal)
                shutil.rmtree(files.path)
                await site.clear()
                await client.delete(VM_1)


async def test_policies_hold_and_no_daemons_end_cuts_the_server_off(
    server: tuple[Site, dict[str, Child]],
) -> None:
    site, children = server
    assert "antrea-uplink" in site.on_vm("ovs-dpctl show system@ovs-system")
    await userspace.test_the_machine_gets_its_packets_at_its_own_interface_whatever_their_size(site)
    await site.follow_the_manual()
    always = {
        probe(site.outside, site.vm, 22): "Allow",
        probe(site.node, site.vm, 5432): "Drop",
        probe(site.outside, site.vm, 80, "UDP"): "Drop",
        probe(site.outside, site.vm, 80, family=1): "Drop",
    }
    without_agent = always | {probe(site.outside, site.vm, 5432): "Allow"}
    with_agent = without_agent | {probe(site.vm, site.outside, 80, family=n): "Reject" for n in (0, 1)}
    await site.packets(with_agent)
    with connected(site, 5432) as client, connected(site, 22) as session:
        children[AGENT].signal(signal.SIGKILL)
        await children[AGENT].stop()
        await site.packets(without_agent)
        assert answers(client)

        await children[SWITCH].stop()
        await site.packets(always)
        assert answers(session)

        for name in (SWITCH, AGENT):
            children[name].start()
        await site.client.patch(
            VM_1, {"spec": {"interfaces": [{"name": "eth0", "ips": ["172.31.0.201", "192.0.2.1"]}]}}
        )
        await site.says("InterfaceMismatch")  # the new agent has reached the cluster
        await site.packets(with_agent)

        await children[AGENT].stop(60)
        await site.packets(without_agent)
        assert answers(client)
        assert answers(session)
