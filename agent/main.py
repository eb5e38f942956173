"""antrea-agent: programs Open vSwitch for the Pods and policies of one Node.

    Node object ─▶ bridge, gateway, tunnel ─▶ Node flows
    controller ──▶ policies ───────────────▶ rule flows ──▶ one diff ──▶ OVS
    CNI, OVSDB ──▶ Pod interfaces ─────────▶ Pod flows
    other Nodes ─▶ peers ──────────────────▶ flows and routes to the peers

``agent/assembly.py`` builds the shared components, ``agent/registry.py`` lists the features, and
``agent/core/feature.py`` defines their lifecycle.

After a restart, the agent computes its flows from the state on disk and in OVSDB, and sends only the
differences. It needs neither the Kubernetes API nor the controller for that.
"""

from __future__ import annotations

from collections.abc import Sequence

from agent.assembly import build_agent
from agent.config import Settings
from agent.core.feature import Features
from agent.registry import FEATURES, load
from runtime import allocator, command, log
from runtime.tasks import Supervisor

logger = log.get("agent")


async def serve(supervisor: Supervisor, settings: Settings) -> None:
    """Build and start the agent, then return. The supervisor keeps its tasks running."""
    allocator.map_large_buffers()
    agent = await build_agent(supervisor, settings)
    features = Features(FEATURES, agent)
    await agent.waiting.listen()
    await features.restore()
    # Flows with other table numbers cannot be kept, so their replacements must be in the first bundle.
    # The same applies to the flows that upstream's agent has left in the kernel datapath.
    early = not settings.external and (agent.takes_over or await agent.switch.has_other_layout())
    if early:
        agent.services.start(supervisor)
        await features.start_early(supervisor)
    await agent.switch.synchronize(if_empty=features.switch_is_empty)
    agent.switch.start(supervisor)
    if not settings.external and not early:
        agent.services.start(supervisor)
    features.start(supervisor)
    if agent.own_node is not None:
        supervisor.start("own-node", agent.own_node.loop.run)
    logger.info("antrea-agent of node %s is ready", agent.node.name)


_command = command.daemon(
    "antrea-agent",
    "The agent of Antrea on a node: attaches pods and enforces network policies in Open vSwitch.",
    load,
    serve,
)


def main(arguments: Sequence[str] | None = None) -> None:
    command.run(_command, arguments)


if __name__ == "__main__":
    main()
