"""antrea-agent: policies and pods of one node, in Open vSwitch.

    Node object ─▶ bridge, gateway, tunnel ─▶ flows of the node
    controller ──▶ policies ───────────────▶ flows of the rules ──▶ one difference ──▶ OVS
    CNI, OVSDB ──▶ pod interfaces ─────────▶ flows of the pods
    Node objects ▶ peers ──────────────────▶ flows and routes to the peers

``agent/shared.py`` makes what all features share, ``agent/features.py`` lists them, ``agent/feature.py``
says what one is.

A restart finds what was known on the disk and in OVSDB, makes the flows that follow from it, and sends only
what differs: nothing, if nothing has changed. Neither the Kubernetes API nor the controller has to be there.
"""

from __future__ import annotations

from collections.abc import Sequence

from agent.config import Settings
from agent.feature import Features
from agent.features import FEATURES, load
from agent.shared import share
from runtime import command, log
from runtime.tasks import Supervisor

logger = log.get("agent")


async def serve(supervisor: Supervisor, settings: Settings) -> None:
    """Build everything, start it, return; the supervisor keeps it running."""
    agent = await share(supervisor, settings)
    features = Features(FEATURES, agent)
    await agent.waiting.listen()
    await features.restore()
    await agent.switch.synchronize(if_empty=features.switch_is_empty)
    agent.switch.start(supervisor)
    if not settings.external:
        agent.services.start(supervisor)
    features.start(supervisor)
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
