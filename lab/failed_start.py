"""Remove a lab that failed to start, and keep its logs."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from lab import teardown
from lab.directory import LabDirectory
from lab.errors import LabError
from runtime.interrupts import signals_ignored

NOTE_LINES = 15  # of each log, in a traceback
# With less, the file system counts as full. A process that fails to write frees its temporary files.
MIN_FREE_BYTES, MIN_FREE_INODES = 256 * 1024, 16

_removing = threading.Lock()  # the clusters of a ClusterSet start in threads


@contextmanager
def removed_on_failure(
    directories: Sequence[LabDirectory], token: str, say: Callable[[str], None]
) -> Iterator[None]:
    """Remove the labs if the block fails or is interrupted. The exception then refers to the kept logs.

    ``token`` is that of a lab or a ClusterSet. A lab without it belongs to another caller, and stays.
    """
    try:
        yield
    except BaseException as error:
        with signals_ignored(), _removing:
            base = directories[0].path.parent
            if isinstance(error, LabError) and _is_full(base):
                remedy = (
                    f"\nThe file system of {base} is full: free space and inodes, or set ANTREA_LAB_HOME."
                )
                error.args = (str(error).removesuffix(remedy) + remedy,)
            # Report last, because the failure may be a closed output.
            outcomes = [_remove(each, error) for each in reversed(directories) if _has_token(each, token)]
            for outcome in outcomes:
                say(outcome)
        raise


def _is_full(path: Path) -> bool:
    try:
        usage = os.statvfs(path)
    except OSError:
        return False
    # A file system without a limit reports a total of 0.
    out_of_bytes = usage.f_blocks > 0 and usage.f_bavail * usage.f_frsize < MIN_FREE_BYTES
    return out_of_bytes or (usage.f_files > 0 and usage.f_favail < MIN_FREE_INODES)


def _has_token(directory: LabDirectory, token: str) -> bool:
    try:
        facts = directory.facts()
    except (LabError, OSError):
        return False
    return token in (facts.token, facts.clusterset_token)


def _remove(directory: LabDirectory, error: BaseException) -> str:
    """Remove one lab, and return the outcome as a message."""
    name = directory.name
    try:
        for log in _keep_logs(directory):
            if lines := log.read_text(errors="replace").splitlines()[-NOTE_LINES:]:
                error.add_note("\n".join([f"--- {log}", *lines]))
        logs = f"its logs are in {directory.kept_logs}"
    except OSError as reason:
        shutil.rmtree(directory.kept_logs, ignore_errors=True)
        logs = f"its logs could not be kept: {reason.strerror}"
    if isinstance(error, LabError):
        error.args = (_with_kept_paths(str(error), directory),)
    try:
        teardown.take_down(directory)
    except (LabError, OSError, subprocess.SubprocessError) as reason:
        return f"failed to remove the lab {name!r}: {reason}; run `antrea-lab down --name {name}`"
    return f"the lab {name!r} did not start and was removed; {logs}"


def _keep_logs(directory: LabDirectory) -> list[Path]:
    """Link the logs into ``kept_logs``, and return their new paths. Unlike copies, links need no space."""
    shutil.rmtree(directory.kept_logs, ignore_errors=True)
    directory.kept_logs.mkdir(mode=0o700)
    kept = []
    for log in sorted(directory.path.rglob("*.log")):
        link = directory.kept_logs / log.relative_to(directory.path)
        link.parent.mkdir(parents=True, exist_ok=True)
        link.hardlink_to(log)
        kept.append(link)
    return kept


def _with_kept_paths(message: str, directory: LabDirectory) -> str:
    def replace(match: re.Match[str]) -> str:
        kept = directory.kept_logs / match[1]
        return str(kept) if kept.exists() else match[0]

    return re.sub(rf"{re.escape(str(directory.path))}/([\w./-]*\w)", replace, message)
