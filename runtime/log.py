"""Plain-text logging to stderr, with klog-style verbosity.

A line reads ``2026-11-20 12:00:01.123 INFO controller.inputs: …``. Lines at level ``V(n)`` appear at
verbosity n or higher (``-v N`` at startup, ``/loglevel?level=N`` later).

    log = runtime.log.get(__name__)
    log.info("Listed %d Pods", n)
    log.log(V(4), "…")
"""

from __future__ import annotations

import logging
import logging.handlers
import os
import sys
import time
from dataclasses import dataclass
from pathlib import Path

get = logging.getLogger

_verbosity = 0
_directory = ""

VERBOSITY_MAX = logging.INFO - 1  # V(19) is level 1, the lowest logging level


def V(verbosity: int) -> int:  # klog's name, known to every reader of Kubernetes code
    """The logging level of lines that need at least this verbosity; V(0) is INFO."""
    return logging.INFO - max(0, min(verbosity, VERBOSITY_MAX))


def verbosity() -> int:
    return _verbosity


def set_verbosity(value: int) -> None:
    """Set the verbosity of the whole process. Raises ValueError if it is negative."""
    global _verbosity
    if value < 0:
        raise ValueError(f"The log level {value} is negative: it must be 0 or more.")
    _verbosity = value
    logging.getLogger().setLevel(V(value))


class _Formatter(logging.Formatter):
    def formatTime(self, record: logging.LogRecord, datefmt: str | None = None) -> str:
        seconds = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(record.created))
        return f"{seconds}.{int(record.msecs):03d}"

    def format(self, record: logging.LogRecord) -> str:
        if not record.levelname or record.levelname.startswith("Level "):
            record.levelname = f"V({logging.INFO - record.levelno})"
        return super().format(record)


def setup(level: int = 0, stream: object = None) -> None:
    """Log to stderr at verbosity ``level``. Libraries log only warnings and above."""
    handler = logging.StreamHandler(stream or sys.stderr)  # type: ignore[arg-type]
    handler.setFormatter(_Formatter("%(asctime)s %(levelname)s %(name)s: %(message)s"))
    root = logging.getLogger()
    root.handlers[:] = [handler]
    for library in ("asyncio", "aiohttp", "kubernetes_asyncio", "ovsdbapp", "grpc", "pyroute2", "urllib3"):
        logging.getLogger(library).setLevel(logging.WARNING)
    set_verbosity(level)


@dataclass(frozen=True, slots=True)
class Files:
    """klog's flags for log files: where, how large, how many, and whether stderr gets the lines too."""

    directory: str = ""
    to_stderr: bool = True
    also_stderr: bool = False
    megabytes: int = 100  # of one file; 0: no limit
    number: int = 0  # of files that are kept; 0: klog keeps all, here a thousand


class _FileHandler(logging.handlers.RotatingFileHandler):
    """Drops lines that cannot be written (a full disk), and reports the error once on stderr."""

    reported = False

    def handleError(self, record: logging.LogRecord) -> None:
        if not self.reported:
            self.reported = True
            print(f"Cannot write to the log {self.baseFilename}: {sys.exc_info()[1]}", file=sys.stderr)


def to_files(name: str, files: Files) -> None:
    """Also, or only, log to ``DIRECTORY/NAME.log``. Call it after ``setup``. Raises OSError."""
    global _directory
    _directory = files.directory
    if not files.directory or files.to_stderr:
        return
    directory = Path(files.directory)
    directory.mkdir(parents=True, exist_ok=True)
    handler = _FileHandler(
        directory / f"{name}.log",
        maxBytes=max(0, files.megabytes) << 20,
        backupCount=max(1, files.number - 1) if files.number > 0 else 1000,
        encoding="utf-8",
    )
    root = logging.getLogger()
    handler.setFormatter(root.handlers[0].formatter)
    if files.also_stderr:
        root.addHandler(handler)
    else:
        root.handlers[:] = [handler]


def directory(default: str) -> Path:
    """Return the directory for additional logs: ``--log_dir``, or ``default``."""
    return Path(_directory or default)


def files() -> list[Path]:
    """Return this process's log files, including stderr if it is redirected to a file."""
    handlers = logging.getLogger().handlers
    found = [Path(handler.baseFilename) for handler in handlers if isinstance(handler, logging.FileHandler)]
    try:
        stderr = Path(os.readlink(f"/proc/self/fd/{sys.stderr.fileno()}"))
    except (OSError, ValueError):
        return found
    return [*found, stderr] if stderr.is_file() and stderr not in found else found
