"""Run a benchmark on the kernel datapath, using the tests' guest kernel if the host lacks it."""

from __future__ import annotations

import importlib
import inspect
import json
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab.errors import LabError
from lab.nodes import ovs
from tests.kernel import guest

GUEST = "user-mode Linux"


def kernel_name() -> str:
    try:
        ovs.require_kernel_datapath()
    except LabError:
        return GUEST
    return "this machine's kernel"


def on_kernel_datapath(function: Callable[..., Any], *arguments: object) -> Any:
    """Call ``function`` where the kernel datapath exists. Arguments and result must be JSON-serializable."""
    if kernel_name() != GUEST:
        return function(*arguments)
    if reason := guest.why_not():
        sys.exit(reason)
    print(f"This kernel has no Open vSwitch: measuring in {GUEST}, which takes minutes", file=sys.stderr)
    module = Path(inspect.getfile(function)).relative_to(Path(__file__).parent).with_suffix("")
    call = [".".join(module.parts), function.__name__, json.dumps(arguments)]
    with tempfile.TemporaryDirectory() as directory:
        running = guest.Guest(Path(directory), call, module=__name__)
        try:
            return running.wait_for(function.__name__)["result"]
        except guest.GuestError as error:
            sys.exit(str(error))
        finally:
            running.end()


def _inside(directory: Path) -> None:
    module, name, arguments = json.loads((directory / "tests.json").read_text())
    result = getattr(importlib.import_module(f"benchmarks.{module}"), name)(*json.loads(arguments))
    (directory / "reports.jsonl").write_text(json.dumps({"nodeid": name, "result": result}) + "\n")


if __name__ == "__main__":
    _inside(Path(sys.argv[1]))
