"""Build the AntreaControllerInfo, served live under system.antrea.io and stored as a custom resource."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from apis.antrea.health import Finding
from apiserver.stores import Stores
from client import healthreport
from client.overwrite import keep_updated, overwrite
from client.resources import CONTROLLER_INFOS
from client.rest import RestClient
from controller.config import Environment
from runtime.clock import now_text
from runtime.version import FULL

NAME = "antrea-controller"
PERIOD = 60.0  # seconds between heartbeats
SOON = 1.0  # seconds between checks for changed counts
RETRY = 5.0


class ControllerInfo:
    """The present state of the process as the fields of an AntreaControllerInfo."""

    def __init__(
        self,
        stores: Stores,
        environment: Environment,
        port: int,
        agents: Callable[[], int],
        missing: Callable[[], str] = lambda: "",
        findings: Callable[[], list[Finding]] = healthreport.current,
    ) -> None:
        self._findings = findings
        self._stores = stores
        self._environment = environment
        self._port = port
        self._agents = agents  # how many agents are connected
        self._missing = missing  # returns a message about missing APIServices

    def document(self) -> dict[str, Any]:
        """The object without kind and apiVersion, fields in upstream's order."""
        environment = self._environment
        document: dict[str, Any] = {
            "metadata": {"name": NAME},
            "version": FULL,
            "podRef": {},
            "nodeRef": {},
            "serviceRef": {"kind": "Service", "name": "antrea"},
        }
        if environment.pod:
            document["podRef"] = {
                "kind": "Pod",
                "namespace": environment.namespace,
                "name": environment.pod,
            }
        if environment.node:
            document["nodeRef"] = {"kind": "Node", "name": environment.node}
        numbers = {
            "networkPolicyNum": self._stores.count("networkpolicies"),
            "addressGroupNum": self._stores.count("addressgroups"),
            "appliedToGroupNum": self._stores.count("appliedtogroups"),
        }
        document["networkPolicyControllerInfo"] = {key: value for key, value in numbers.items() if value}
        if agents := self._agents():
            document["connectedAgentNum"] = agents
        condition = {
            "type": "ControllerHealthy",
            **healthreport.healthy(self._findings()),
            "lastHeartbeatTime": now_text(),
        }
        if missing := self._missing():
            condition |= {"status": "False", "reason": "APIServiceMissing", "message": missing}
        document["controllerConditions"] = [condition]
        document["apiPort"] = self._port
        return document

    def annotations(self) -> dict[str, str]:
        """The annotations of the stored object."""
        return healthreport.annotation(self._findings())

    def fingerprint(self) -> str:
        """Return a string that changes when any field except the heartbeat time does."""
        document = self.document()
        for condition in document["controllerConditions"]:
            del condition["lastHeartbeatTime"]
        return repr((document, self.annotations()))


class InfoWriter:
    """Keeps the AntreaControllerInfo custom resource up to date. Retries slowly if the CRD is missing."""

    def __init__(self, client: RestClient, info: ControllerInfo) -> None:
        self._client = client
        self._info = info

    async def run(self) -> None:
        """Write on each change and heartbeat, until cancelled."""
        await keep_updated(
            "controller-info", self._write, self._info.fingerprint, poll=SOON, heartbeat=PERIOD, retry=RETRY
        )

    async def _write(self) -> None:
        document = {
            "apiVersion": CONTROLLER_INFOS.api_version,
            "kind": "AntreaControllerInfo",
            **self._info.document(),
            "metadata": {"name": NAME, "annotations": self._info.annotations()},
        }
        await overwrite(self._client, CONTROLLER_INFOS, document)
