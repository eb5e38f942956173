"""Install a chained plugin into the file that is first now, and uninstall it on SIGTERM, as Istio does."""

import json
import os
import signal
import sys
import time
from pathlib import Path

NAME = "istio-cni"
BINARY, WATCHED = Path("/opt/cni/bin", NAME), Path("/tmp/watched")


def replace(path: Path, text: str, mode: int) -> None:
    (new := path.with_name(f".{path.name}.mesh")).write_text(text)
    new.chmod(mode)
    new.replace(path)


def edit(path: Path, entries: list) -> None:
    network = json.loads(path.read_text())
    network["plugins"] = [each for each in network["plugins"] if each["type"] != NAME] + entries
    replace(path, json.dumps(network), 0o600)


def uninstall(*_: object) -> None:
    if first.exists():
        edit(first, [])
    BINARY.unlink()
    sys.exit()


time.sleep(5)  # other Pods start sooner
first = min(Path("/etc/cni/net.d").glob("*.conflist"))
replace(BINARY, os.environ["PLUGIN"], 0o755)
edit(first, [{"type": NAME}])
signal.signal(signal.SIGTERM, uninstall)
WATCHED.symlink_to(first)
signal.pause()
