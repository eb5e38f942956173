"""Reload flow-aggregator.conf when it changes."""

from __future__ import annotations

from pathlib import Path

from aggregator import config
from runtime import log, userfiles
from runtime.errors import ConfigurationError

logger = log.get("aggregator")


class ConfigFile:
    """Polls the configuration file, and accepts a change once two reads in a row agree.

    A half-written file is often valid, and would stop the missing sinks and lose their queued records.
    """

    def __init__(self, path: str, running: config.AggregatorConfig) -> None:
        self._path, self._running = path, running
        self._seen = self._judged = b""
        self._complaint = ""

    def look(self) -> config.AggregatorConfig:
        """Read the file and return the configuration to use. It blocks, and logs why a change is rejected."""
        try:
            before, self._seen = self._seen, Path(self._path).read_bytes() if self._path else b""
            if self._seen == before and before not in (b"", self._judged):
                self._judged = before
                self._adopt(userfiles.decode(before, self._path))
            self._complaint = ""
        except (ConfigurationError, userfiles.UserFileError, OSError) as error:
            if str(error) != self._complaint:
                logger.error("Failed to apply a configuration change: %s", error)
            self._complaint = str(error)
        return self._running

    def _adopt(self, text: str) -> None:
        new = config.parse(text, self._path)
        if fixed := ", ".join(config.needing_restart(self._running, new)):
            raise ConfigurationError(f"{fixed} cannot change while it runs: restart flow-aggregator.")
        if new != self._running:
            logger.info("%s has changed", self._path)
        self._running = new
