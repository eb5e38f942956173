"""Stand-ins for docker and kind, because the tests cannot pull kind's node image."""

from __future__ import annotations

import os
from pathlib import Path

IMAGE = "antrea-py:0123456789ab"
_SCRIPT = """#!/bin/sh
here=${0%/*}
echo "${0##*/} $*" >>"$here/calls"
case "$1 $2" in
    "image inspect") echo sha256:0123456789abcdef0123456789abcdef ;;
    "create cluster") echo "$4" >>"$here/clusters" ;;
    "get clusters") cat "$here/clusters" ;;
    "get kubeconfig") cat "$here/kubeconfig" ;;
esac
"""


def stand_ins(directory: Path, kubeconfig: Path) -> str:
    """Return a PATH with programs that present an existing cluster, and log to the file ``calls``."""
    directory.mkdir()
    (directory / "clusters").write_text("antrea-py-other\n")
    (directory / "kubeconfig").symlink_to(kubeconfig)
    for name in ("docker", "kind"):
        (directory / name).write_text(_SCRIPT)
        (directory / name).chmod(0o755)
    return f"{directory}:{os.environ['PATH']}"
