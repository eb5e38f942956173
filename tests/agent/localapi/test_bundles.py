"""What is in an agent's support bundle, beside what it knows."""

from __future__ import annotations

import tarfile
import threading
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from agent.features.localapi.bundles import support_bundles


async def test_the_audit_log_with_its_old_files(tmp_path: Path) -> None:
    (tmp_path / "networkpolicy").mkdir()
    for name in (
        "np.log",
        "np-2026-11-20T10-15-00.000.log",
        "np-2026-11-19T10-15-00.000.log.gz",
        "other.log",
    ):
        (tmp_path / "networkpolicy" / name).write_text(name)

    async def pod_interfaces(query: Any) -> list[Any]:
        return []

    info: Any = SimpleNamespace(document=dict)
    paths: Any = SimpleNamespace(pod_interfaces=pod_interfaces)
    cache: Any = SimpleNamespace(objects=lambda kind: {})
    audit = tmp_path / "networkpolicy" / "np.log"
    bundles = support_bundles(info, paths, cache, tmp_path / "no-switch", audit)
    made = await bundles.make(0.0, threading.Event())
    made.file.seek(0)
    with made.file, tarfile.open(fileobj=made.file) as bundle:
        names = {name for name in bundle.getnames() if name.startswith("logs/networkpolicy/")}
        kept = bundle.extractfile("logs/networkpolicy/np.log")
        assert kept is not None
        assert kept.read() == b"np.log"
    assert names == {
        "logs/networkpolicy/np.log",
        "logs/networkpolicy/np-2026-11-20T10-15-00.000.log",
        "logs/networkpolicy/np-2026-11-19T10-15-00.000.log.gz",
    }
