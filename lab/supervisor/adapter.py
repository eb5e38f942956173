"""Add ``restart --from`` to a lab whose supervisor is too old to replace a process.

The adapter takes over the control socket. It supervises the replaced processes itself, and forwards all other
requests. ``python -m lab.supervisor.adapter LAB`` prints a line once it listens.
"""

from __future__ import annotations

import asyncio
import os
import sys
import time
from pathlib import Path
from typing import Any

from lab.directory import LabDirectory
from lab.errors import LabError
from lab.handle import Lab
from lab.nodes import netns
from lab.supervisor import control, plan
from lab.supervisor.children import Children
from lab.supervisor.control import ControlServer, Handler, Progress, text
from runtime.child import Child, ProcessSpec


class Adapter:
    def __init__(self, directory: LabDirectory) -> None:
        self._directory = directory
        self._old_socket = directory.path / "old.sock"
        self._children = Children()
        self._stopping = asyncio.Event()

    async def run(self) -> None:
        handlers: dict[str, Handler] = {
            **dict.fromkeys(self._children.handlers(), self._on_process),
            "wait": self._forward,
            "add-node": self._forward,
            "status": self._on_status,
            "remove-node": self._on_remove_node,
            "down": self._on_down,
        }
        self._directory.control_socket.rename(self._old_socket)
        await ControlServer(self._directory.control_socket, handlers).start()
        print("listening", flush=True)
        await self._stopping.wait()

    async def _forward(self, request: dict[str, Any], progress: Progress) -> Any:
        loop = asyncio.get_running_loop()

        def relay(line: str) -> None:
            loop.call_soon_threadsafe(progress, line)

        return await asyncio.to_thread(control.call, self._old_socket, request, relay)

    async def _on_status(self, request: dict[str, Any], progress: Progress) -> Any:
        status = await self._forward(request, progress)
        own = {row["name"]: row for row in self._children.status()}
        return status | {"processes": [own.get(row["name"], row) for row in status["processes"]]}

    async def _on_process(self, request: dict[str, Any], progress: Progress) -> Any:
        name = text(request, "process")
        if request["op"] == "replace-process" and name not in self._children:
            await self._adopt(name, Path(text(request, "environment")), progress)
        handler = self._children.handlers()[request["op"]] if name in self._children else self._forward
        return await handler(request, progress)

    async def _adopt(self, name: str, environment: Path, progress: Progress) -> None:
        """Copy a process's command line and variables, and make the old supervisor stop it."""
        node, _, program = name.rpartition("/")
        if not program.startswith(("antrea-agent", plan.CONTROLLER)):
            raise LabError(
                f"{name} cannot be replaced in a lab of this release; name an agent or a controller"
            )
        path = plan.program_in(environment, program if node else plan.CONTROLLER)
        pid = await self._forward({"op": "start-process", "process": name}, progress)
        words, variables = await asyncio.to_thread(_command_of, name, pid)
        status = await self._forward({"op": "status"}, progress)
        row = next(row for row in status["processes"] if row["name"] == name)
        directory = self._directory
        namespace = (
            netns.path_of(directory.node_netns(node))
            if node
            else plan.control_netns(directory, directory.facts())
        )
        spec = ProcessSpec(name, (path, *words[words.index("--config") :]), Path(row["log"]), netns=namespace)
        await self._forward({"op": "stop-process", "process": name}, progress)
        self._children[name] = Child(spec, variables)
        self._children[name].starts = row["restarts"] + 1

    async def _on_remove_node(self, request: dict[str, Any], progress: Progress) -> None:
        await self._forward(request, progress)
        if agent := self._children.pop(f"{text(request, 'name')}/antrea-agent", None):
            await agent.stop()

    async def _on_down(self, request: dict[str, Any], progress: Progress) -> None:
        await asyncio.gather(*(child.stop() for child in self._children.values()))
        await self._forward(request, progress)
        self._stopping.set()


def _command_of(name: str, pid: int) -> tuple[list[str], dict[str, str]]:
    """Return a process's arguments and variables. Both are briefly empty while it executes a program."""
    for _ in range(100):
        words, variables = (
            os.fsdecode(Path(f"/proc/{pid}/{file}").read_bytes()).split("\0")[:-1]
            for file in ("cmdline", "environ")
        )
        if words and variables:
            return words, dict(variable.split("=", 1) for variable in variables)
        time.sleep(0.05)
    raise LabError(f"{name} exits at once; see `antrea-lab logs {name}`")


if __name__ == "__main__":
    asyncio.run(Adapter(Lab(sys.argv[1]).directory).run())
