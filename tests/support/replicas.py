"""Find which of a lab's controllers is the leader, and which an agent is connected to."""

from __future__ import annotations

import msgspec

from client.resources import LEASES
from client.rest import RestClient
from lab.addressing import CONTROLLER_PORT, MAX_CONTROLLERS, controller_addresses
from lab.handle import Lab
from lab.supervisor.plan import CONTROLLER, controller_name

PROCESSES = dict(
    zip(controller_addresses(MAX_CONTROLLERS), map(controller_name, range(MAX_CONTROLLERS)), strict=True)
)


async def holder_of_the_lease(client: RestClient) -> str:
    """Return the Lease's holder identity, which is unique per process, or "" if there is none."""
    lease = msgspec.json.decode(await client.get(LEASES.path(CONTROLLER, "kube-system")))
    return str(lease["spec"].get("holderIdentity") or "")


async def leader(client: RestClient) -> str:
    """Return the name of the lab process that holds the Lease."""
    holder = await holder_of_the_lease(client)
    return holder.partition("_")[0]


def listens_to(lab: Lab, node: str) -> set[str]:
    """Return the controller processes that the node's agent is connected to."""
    command = ["ss", "-Htn", "state", "established", f"dport = :{CONTROLLER_PORT}"]
    lines = lab.run_on_node(node, command).stdout.splitlines()
    return {PROCESSES[line.split()[-1].rpartition(":")[0]] for line in lines}
