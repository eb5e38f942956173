"""Run the commands of a page of the manual in a shell, in order.

A command must exit with 0, unless its comment is ``# exits with N``. With ``# prints: TEXT`` or
``# exits with N and prints: TEXT``, it is repeated until both its exit status and its output match.
A YAML block that begins with ``# NAME.yaml`` is saved under that name.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from lab.cli import feature_gates, up
from lab.handle import Lab
from tests.docs.pages import ROOT, blocks
from tests.support.waiting import wait_until

PATIENCE = 120.0
COMMAND_TIMEOUT = 1500.0  # seconds; the same as for antctl in the other cluster tests
SKIP = "true"
_COMMAND = re.compile(r"^.*<<END\n(?s:.*?)\nEND$|^(?:.*\\\n)*.+$", re.MULTILINE)
_STATUS = re.compile(r" # exits with (\d+)")
_OUTPUT = re.compile(r" # (?:exits with \d+ and )?prints: (.*)")


def commands(text: str) -> list[str]:
    return _COMMAND.findall(text)


def _here(*words: str, check: bool, timeout: float) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        words, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=check, timeout=timeout
    )


class Reader:
    """``directory`` becomes the reader's checkout and home. ``start`` runs a program on its machine."""

    def __init__(
        self,
        directory: Path,
        kubeconfig: Path,
        path: Sequence[Path] = (),
        start: Callable[..., subprocess.CompletedProcess[str]] = _here,
    ) -> None:
        self.directory, self._start = directory, start
        directory.mkdir(exist_ok=True)
        for name in ("docs", "deploy", "tests"):
            (directory / name).symlink_to(ROOT / name)
        (directory / ".venv").symlink_to(sys.prefix)
        programs = ":".join(map(str, [*path, Path(sys.executable).parent, os.environ["PATH"]]))
        exported = ["export", f"PATH={programs}", f"KUBECONFIG={kubeconfig}", f"HOME={directory}"]
        (directory / ".variables").write_text(shlex.join(exported) + "\n")

    def run(self, command: str) -> str:
        """Check the command and return its output. A variable that it assigns is kept for later commands."""
        status = int(found[1]) if (found := _STATUS.search(command)) else 0
        text = found[1] if (found := _OUTPUT.search(command)) else ""
        script = f"cd {shlex.quote(str(self.directory))}; . ./.variables; exec 2>&1; set -eo pipefail\n"
        if assigned := re.match(r"(?:export )?(\w+)=", command):
            script += f"trap 'declare -p {assigned[1]} >>.variables' EXIT\n"

        def attempt() -> subprocess.CompletedProcess[str]:
            done = self._start("bash", "-c", script + command, check=False, timeout=COMMAND_TIMEOUT)
            print(f"$ {command}\n{done.stdout[-1500:]}")
            assert done.returncode == status, f"{command}\nexited with {done.returncode}:\n{done.stdout}"
            assert text in done.stdout, f"{command}\nprinted:\n{done.stdout}"
            return done

        if not text:
            return attempt().stdout
        return wait_until(attempt, timeout=PATIENCE, interval=0.3, ignoring=AssertionError).stdout

    def follow(self, page: str, instead: Mapping[str, str] = {}, only: Sequence[str] = ()) -> str:
        """All that was printed. A command that contains a key of ``instead`` is replaced by the value, in
        which ``{}`` is the command without its comment. ``only``: the headings to follow, if not all."""
        printed, unused = "", {*instead, *only}
        for block in blocks(page):
            if named := re.match(r"# ([\w-]+\.yaml)\n", block.text):
                (self.directory / named[1]).write_text(block.text)
            if block.language != "sh" or (only and block.heading not in only):
                continue
            for command in commands(block.text):
                key = next((key for key in instead if key in command), "")
                unused -= {key, block.heading}
                printed += self.run(instead[key].replace("{}", command.split(" # ")[0]) if key else command)
        assert not unused, f"{page} has none of these any more: {unused}"
        return printed


class LabReader(Reader):
    """One whose lab is up already, with at least what the page asks for, and stays up."""

    def __init__(self, directory: Path, lab: Lab) -> None:
        super().__init__(directory, lab.kubeconfig)
        self._lab = lab
        self.run(f"export ANTREA_LAB={lab.name}")
        self.run(f"export KUBECACHEDIR={lab.directory.path}/kubectl")

    def run(self, command: str) -> str:
        if found := re.match(r'eval "\$\(antrea-lab up(.*)\)"', command):
            asked, facts = up.make_context("up", shlex.split(found[1])).params, self._lab.directory.facts()
            assert asked["nodes"] <= len(self._lab.directory.nodes())
            assert asked["controllers"] <= facts.controllers
            assert asked["proxy_all"] <= facts.proxy_all
            assert feature_gates(asked["gates"]).items() <= facts.feature_gates.items()
            return "".join(self.run(f"antrea-lab apply -f {file}") for file in asked["files"])
        if command.startswith("kubectl wait") and "--timeout" not in command:
            command = command.replace("wait", f"wait --timeout={PATIENCE}s", 1)
        return "" if command == "antrea-lab down" else super().run(command)

    def tidy(self) -> None:
        self.run("kubectl delete pods --all --now; kubectl delete service web --ignore-not-found")
        self.run("kubectl delete networkpolicies.networking.k8s.io,acnp,egresses --all -A")
