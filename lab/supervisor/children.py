"""A supervisor's processes, and the control requests that act on one of them."""

from __future__ import annotations

import signal
import time
from pathlib import Path
from typing import Any

from lab.errors import LabError
from lab.processes import resident_megabytes
from lab.supervisor import plan
from lab.supervisor.control import Handler, Progress, number, text
from runtime.child import Child


class Children(dict[str, Child]):
    """The supervised processes by name."""

    def named(self, name: str) -> Child:
        if name not in self:
            raise LabError(f"the lab has no process {name!r}; it has {', '.join(sorted(self))}")
        return self[name]

    def status(self) -> list[dict[str, Any]]:
        return [
            {
                "name": name,
                "state": child.state,
                "pid": child.pid,
                "uptime": child.uptime,
                "restarts": max(0, child.starts - 1),
                "lastExit": child.last_exit,
                "memory": resident_megabytes(child.pid) if child.pid else 0.0,
                "log": str(child.spec.log),
            }
            for name, child in self.items()
        ]

    def handlers(self) -> dict[str, Handler]:
        return {
            "signal": self._on_signal,
            "stop-process": self._on_stop_process,
            "start-process": self._on_start_process,
            "replace-process": self._on_replace_process,
        }

    async def _on_signal(self, request: dict[str, Any], progress: Progress) -> dict[str, Any]:
        """Signal a process and return its PID. It is restarted if it exits."""
        child = self.named(text(request, "process"))
        pid = child.pid
        name = text(request, "signal", "SIGKILL")
        if name not in signal.Signals.__members__:
            raise LabError(f"there is no signal {name!r}; SIGTERM and SIGKILL are the usual ones")
        child.signal(signal.Signals[name])
        return {"pid": pid, "starts": child.starts}

    async def _on_stop_process(self, request: dict[str, Any], progress: Progress) -> float:
        """Stop a process and keep it stopped; returns how many seconds it took."""
        child = self.named(text(request, "process"))
        before = time.monotonic()
        await child.stop(number(request, "grace", 5.0))
        return time.monotonic() - before

    async def _on_start_process(self, request: dict[str, Any], progress: Progress) -> int | None:
        child = self.named(text(request, "process"))
        child.start()
        return child.pid

    async def _on_replace_process(self, request: dict[str, Any], progress: Progress) -> int | None:
        """Restart a process from another installation, which later restarts also use."""
        child = self.named(text(request, "process"))
        spec = plan.with_virtualenv(child.spec, Path(text(request, "environment")))
        await child.stop()
        child.spec = spec
        child.start()
        return child.pid
