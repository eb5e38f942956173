"""Run the image's commands on Nodes, with the directories and settings of the installed agents."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from antctl.errors import CommandError
from antctl.install import addresses, existing
from antctl.install.hosts import Hosts
from antctl.install.settings import Settings
from antctl.install.uninstaller import clean_node, privileged_command
from antctl.kube.client import AGENT, CONFIG, Kube, abbreviate
from antctl.migrate import cniwriters, drain
from antctl.migrate.nodes import Nodes


class NodeCommands:
    def __init__(self, kube: Kube, nodes: Nodes, timeout: float) -> None:
        self._kube, self._nodes, self._timeout = kube, nodes, timeout

    def settings(self) -> Settings:
        return Settings(self._kube.get(CONFIG).get("data", {}))

    def image(self) -> str:
        return existing.image({AGENT: self._kube.get(AGENT)})

    def steps(self, nodes: Sequence[str], *steps: str) -> dict[str, str]:
        """Run steps of migrate_node concurrently, and return each Node's message."""
        settings = self.settings()
        names = [
            f"--gateway={settings.effective('hostGateway')}",
            f"--bridge={settings.effective('ovsBridge')}",
        ]
        ranges = [] if settings.chained else [f"--pod-cidr={each}" for each in self._nodes.pod_ranges()]
        return self._run(nodes, ["migrate_node", *names, *ranges, *steps], steps[0])

    def clean(self, nodes: Sequence[str]) -> None:
        self._run(nodes, clean_node(self.settings()), "clean-node")

    def _run(self, nodes: Sequence[str], words: Sequence[str], step: str) -> dict[str, str]:
        installed = {path: self._kube.get(path) for path in (AGENT, CONFIG)}
        command = privileged_command(existing.image(installed), words, Hosts.read(installed), installed)
        override = Settings(installed[CONFIG].get("data", {})).get("kubeAPIServerOverride")
        servers = [override or "", *addresses.api_server_urls(self._kube)]
        variables = {"ANTREA_API_SERVERS": " ".join(servers)}
        if not {"stop-pods", "start-pods"}.isdisjoint(words):
            variables["ANTREA_CNI_INSTALLERS"] = " ".join(cniwriters.mesh_installers(self._kube))
        command = replace(command, environment={**command.environment, **variables})
        timeout = self._timeout
        if step == "stop-pods":
            timeout += drain.grace_period(drain.pods_on(self._kube, nodes))
        results = command.run(self._kube, nodes, timeout)
        if results.errors:
            error = next(iter(results.errors.values())).removeprefix("Error: ")
            raise CommandError(f"the step {step} failed on {abbreviate(list(results.errors))}: {error}")
        return results.outputs
