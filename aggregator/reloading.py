"""Changes of flow-aggregator.conf while the process runs."""

from __future__ import annotations

from pathlib import Path

from aggregator import config
from runtime import log, userfiles
from runtime.config import parse
from runtime.errors import ConfigurationError

logger = log.get("aggregator")


class ConfigFile:
    """A text counts once two looks in a row have found it. Half a file is often valid, and would end the
    sinks of its other half, with the records that wait in them."""

    def __init__(self, path: str, running: config.AggregatorConfig) -> None:
        self._path, self._running = path, running
        self._seen = self._judged = b""
        self._complaint = ""

    def look(self) -> config.AggregatorConfig:
        """What is to be in force. It blocks, and logs why a change is not."""
        try:
            before, self._seen = self._seen, Path(self._path).read_bytes() if self._path else b""
            if self._seen == before and before not in (b"", self._judged):
                self._judged = before
                self._adopt(userfiles.decode(before, self._path))
            self._complaint = ""
        except (ConfigurationError, userfiles.UserFileError, OSError) as error:
            if str(error) != self._complaint:
                logger.error("A change is not in force: %s", error)
            self._complaint = str(error)
        return self._running

    def _adopt(self, text: str) -> None:
        new = config.checked(parse(text, config.AggregatorConfig, self._path).value, self._path)
        if fixed := ", ".join(config.needing_restart(self._running, new)):
            raise ConfigurationError(f"{fixed} cannot change while it runs: restart flow-aggregator.")
        if new != self._running:
            logger.info("%s has changed", self._path)
        self._running = new
