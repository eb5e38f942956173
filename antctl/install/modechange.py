"""Restart all agents together after a change that splits the Pod network, such as turning on encryption.

The DaemonSet replaces one agent first. Only if that one becomes ready are the others restarted, so a
setting with which agents cannot start stops one Node and not all. Functions raise CommandError.
"""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

from antctl.api.lookup import AGENT_INFOS
from antctl.errors import CommandError, Forbidden
from antctl.health.conditions import conditions_of, silence
from antctl.health.connectivity import RESTART_AGENTS
from antctl.install import handover
from antctl.install.existing import Existing
from antctl.install.settings import Settings
from antctl.kube.client import (
    AGENT,
    CHECKSUM,
    CONFIG,
    CORE,
    OVS,
    Kube,
    Object,
    Progress,
    annotation,
    name_of,
    poll,
)
from antctl.kube.pods import is_ready, node_of
from apis.antrea.connectivity import current_report, differing_keys


class Change(NamedTuple):
    keys: list[str]
    nodes: frozenset[str]  # those that still have the old values
    is_automatic: bool  # false if the user replaces agents by hand

    def warning(self, *, waits: bool) -> str:
        remedy = (
            "antctl restarts one agent, and then all others at once."
            if waits and self.is_automatic
            else f"Once the first new agent is ready, restart all at once: {RESTART_AGENTS}"
        )
        return (
            f"Warning: changing {' and '.join(self.keys)} interrupts Pod traffic between Nodes "
            f"until every agent has restarted. {remedy}"
        )


def find(kube: Kube, settings: Settings, current: Existing) -> Change | None:
    """Compare the settings with those that the agents report. Older agents report none."""
    if AGENT not in current or len(nodes := kube.linux_nodes()) < 2:
        return None
    stored: dict[str, str] = {}
    with suppress(CommandError):  # no agent can have started with an invalid file
        stored = Settings(current.get(CONFIG, {}).get("data", {})).modes()
    running = dict.fromkeys(map(name_of, nodes), stored)
    with suppress(Forbidden):  # in a dry run
        for info in kube.items(AGENT_INFOS):
            if name_of(info) in running and (report := current_report(info)) and report.modes:
                running[name_of(info)] = {} if silence(conditions_of(info)) else report.modes
    desired = settings.modes()
    outdated = {node: modes for node, modes in running.items() if differing_keys([modes, desired])}
    if not outdated:
        return None
    is_automatic = current[AGENT]["spec"].get("updateStrategy", {}).get("type") != "OnDelete"
    return Change(differing_keys([*outdated.values(), desired]), frozenset(outdated), is_automatic)


def finish(kube: Kube, change: Change, timeout: float, progress: Progress) -> None:
    """Restart the outdated agents once an updated one is ready. An interrupted call can be repeated."""
    daemon_set = kube.get(AGENT)
    checksum = annotation(daemon_set["spec"]["template"], CHECKSUM)
    leaves_userspace = not kube.get(OVS)

    def is_updated(pod: Object) -> bool:
        return annotation(pod, CHECKSUM) == checksum

    def restart_others() -> bool:
        if leaves_userspace:  # the first agent cannot become ready before that
            handover.stop_replaced(kube, progress)
        pods = kube.items(f"{CORE}/pods", labelSelector=handover.AGENT_PODS)
        outdated = [pod for pod in pods if node_of(pod) in change.nodes and not is_updated(pod)]
        if not any(is_updated(pod) and is_ready(pod) for pod in pods):
            return False
        if outdated:
            progress(f"The first agent is ready with the new settings. Restarting the other {len(outdated)}")
        for pod in outdated:
            kube.delete(f"{CORE}/pods/{name_of(pod)}")
        return True

    if change.is_automatic and not poll(restart_others, timeout):
        raise CommandError(
            f"no agent is ready with the new {' and '.join(change.keys)} after {timeout:g} s, so the others "
            "were not restarted. See antctl status, and run antctl install again to continue or to go back."
        )
