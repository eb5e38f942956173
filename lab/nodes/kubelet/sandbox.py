"""Pod sandboxes: a network namespace, its CNI attachment and an on-disk record.

The record is written first and removed last, so a kubelet killed midway can clean up on restart. The
namespace is also recorded in the node's journal, for ``antrea-lab down``.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import secrets
import shutil
import time
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from lab.directory import from_record, write_atomically
from lab.errors import LabError
from lab.journal import Journal
from lab.nodes import netns
from lab.nodes.kubelet.config import CNI_PATH, KubeletConfig
from runtime import subprocesses

CNI_TIMEOUT = 60.0


@dataclass
class Sandbox:
    uid: str
    namespace: str
    name: str
    container_id: str
    netns: str  # the name below /run/netns; the node's own for a hostNetwork pod
    host_network: bool
    ips: list[str] = field(default_factory=list)  # empty until CNI ADD succeeds
    result: dict[str, Any] | None = None  # the CNI ADD result, passed to DEL as prevResult
    restarts: int = 0
    created: float = field(default_factory=time.time)
    alive: bool = False  # the responder was started and no exit is recorded yet
    last_exit: int | None = None
    last_words: str = ""  # the output tail at the last exit
    started: float = 0.0  # when the responder was last started
    config_hash: str = ""  # replaces the UID of a static Pod in CNI calls

    @property
    def netns_path(self) -> str:
        return str(netns.path_of(self.netns))

    @property
    def has_netns(self) -> bool:
        """Whether the network namespace exists. A reboot leaves only the record."""
        return netns.inode(self.netns) is not None


class CniError(LabError):
    """A CNI plugin failed. ``code`` is the CNI error code (11: try again later)."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code


class Sandboxes:
    """All sandboxes of the node, by the uid of their pod."""

    def __init__(self, config: KubeletConfig) -> None:
        self._config = config
        self._journal = Journal(Path(config.journal))
        self._journal.compact()
        config.sandboxes.mkdir(parents=True, exist_ok=True)

    def load(self) -> dict[str, Sandbox]:
        """Load the sandbox records written before a restart."""
        found = {}
        for path in self._config.sandboxes.glob("*.json"):
            try:
                sandbox = from_record(Sandbox, json.loads(path.read_text()))
            except (ValueError, TypeError):
                path.unlink()
                continue
            if sandbox.host_network and sandbox.ips:
                sandbox.ips = list(self._config.addresses)
            found[sandbox.uid] = sandbox
        return found

    def new(self, uid: str, namespace: str, name: str, host_network: bool, config_hash: str = "") -> Sandbox:
        container_id = secrets.token_hex(32)
        readable = re.sub(r"[^a-z0-9.-]", "-", name)[:40]
        own = f"{self._config.lab}-pod-{readable}-{container_id[:8]}"
        sandbox = Sandbox(
            uid,
            namespace,
            name,
            container_id,
            self._config.netns if host_network else own,
            host_network,
            config_hash=config_hash,
        )
        self.save(sandbox)
        return sandbox

    def save(self, sandbox: Sandbox) -> None:
        write_atomically(self._config.sandboxes / f"{sandbox.uid}.json", json.dumps(asdict(sandbox)))

    async def set_up(self, sandbox: Sandbox) -> None:
        """Create the namespace, run CNI ADD and set ``ips``. Rolls back on CniError or LabError."""
        if sandbox.host_network:
            sandbox.ips = list(self._config.addresses)
            self.save(sandbox)
            return
        await netns.make(sandbox.netns, self._journal)
        try:
            sandbox.result = await self._plugins("ADD", sandbox)
            sandbox.ips = [entry["address"].partition("/")[0] for entry in sandbox.result.get("ips", [])]
            if not sandbox.ips:
                raise LabError("the CNI plugin gave the pod no address")
        except BaseException:
            await asyncio.shield(self.tear_down(sandbox))
            raise
        self.save(sandbox)

    async def tear_down(self, sandbox: Sandbox) -> None:
        """Run CNI DEL, then remove the namespace and the record. Retry on CniError."""
        if not sandbox.host_network:
            await self._plugins("DEL", sandbox)
            await netns.remove(sandbox.netns, self._journal)
        (self._config.sandboxes / f"{sandbox.uid}.json").unlink(missing_ok=True)

    async def _plugins(self, command: str, sandbox: Sandbox) -> dict[str, Any]:
        """Call the plugin chain, in reverse order for DEL, and return the final ADD result."""
        plugins, result = self._config.cni_plugins, sandbox.result
        for plugin in plugins if command == "ADD" else reversed(plugins):
            configuration = plugin if result is None else {**plugin, "prevResult": result}
            answer = await self._plugin(command, sandbox, configuration)
            if command == "ADD":
                result = answer
        return result or {}

    async def _plugin(self, command: str, sandbox: Sandbox, configuration: dict[str, Any]) -> dict[str, Any]:
        kind = configuration["type"]
        program = (
            self._config.cni_command if kind == "antrea" else [shutil.which(kind, path=CNI_PATH) or kind]
        )
        environment = {
            **os.environ,
            **self._config.cni_environment,
            "CNI_COMMAND": command,
            "CNI_CONTAINERID": sandbox.container_id,
            "CNI_NETNS": sandbox.netns_path if sandbox.has_netns else "",  # as in containerd
            "CNI_IFNAME": "eth0",
            "CNI_PATH": CNI_PATH,
            "CNI_ARGS": ";".join(
                (
                    "IgnoreUnknown=1",
                    f"K8S_POD_NAMESPACE={sandbox.namespace}",
                    f"K8S_POD_NAME={sandbox.name}",
                    f"K8S_POD_INFRA_CONTAINER_ID={sandbox.container_id}",
                    f"K8S_POD_UID={sandbox.config_hash or sandbox.uid}",
                )
            ),
        }
        try:
            process = await subprocesses.run(
                program, stdin=json.dumps(configuration).encode(), env=environment, timeout=CNI_TIMEOUT
            )
        except TimeoutError:
            raise CniError(11, f"the CNI plugin did not end within {CNI_TIMEOUT:g} s") from None
        out, err = process.stdout, process.stderr
        try:
            answer = json.loads(out) if out.strip() else {}
        except ValueError:
            answer = {"code": 999, "msg": f"no JSON from the plugin: {out[:200]!r} {err[:500]!r}"}
        if process.returncode or "code" in answer:
            text = " ".join(str(answer.get(key, "")) for key in ("msg", "details")).strip()
            raise CniError(
                int(answer.get("code") or 999),
                f"CNI {command} failed: {text or err.decode(errors='replace').strip() or 'no output'}",
            )
        return dict(answer)
