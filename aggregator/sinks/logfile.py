"""Write flow records as CSV lines to a rotated local file."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from aggregator import config
from aggregator.sinks import columns
from aggregator.sinks.batching import BatchingSink, Unavailable, json_lines
from apis.flow import csvtext, words
from apis.flow.record import Flow
from runtime.rotation import RotatingFile, Rotation

INTERVAL = 1.0  # seconds between writes
ACTIONS = {1: "Allow", 2: "Drop", 3: "Reject"}
# For prettyPrint: a column's place, the words for its numbers, and the word for any other.
_WORDS = [(columns.LOG.index("protocolIdentifier"), words.PROTOCOLS, "Unknown Protocol")] + [
    (columns.LOG.index(f"{side}NetworkPolicy{what}"), {0: "", **names}, "Invalid")
    for side in ("ingress", "egress")
    for what, names in (("RuleAction", ACTIONS), ("Type", words.POLICY_TYPES))
]
_values = columns.getter(columns.LOG)


class LogSink(BatchingSink):
    batch_bytes = 1 << 19  # its lines fit into the smallest file

    def __init__(self, settings: config.FlowLogger) -> None:
        super().__init__("flowLogger", INTERVAL)
        rotation = Rotation(settings.max_size, settings.max_backups, settings.max_age, settings.compress)
        self._file = RotatingFile(Path(settings.path), rotation)
        self._filters = settings.filters
        self._row = _pretty if settings.pretty_print else _values
        self._untidy = True

    def take(self, flows: Sequence[Flow]) -> None:
        super().take([*filter(self._wanted, flows)] if self._filters else flows)

    def pack(self, flows: Sequence[Flow]) -> bytes:
        return json_lines(list(map(self._row, flows)))

    def tend(self) -> None:
        if self._untidy:
            self._untidy = False  # a failure to compress old files must not block new lines
            self._file.tidy_up()

    def write(self, chunks: Sequence[bytes]) -> None:
        try:
            self.tend()
            self._untidy = self._file.append(b"".join(map(csvtext.of_json, chunks)))
        except OSError as error:
            raise Unavailable(f"{self._file.path} cannot be written: {error.strerror or error}") from error

    def _wanted(self, flow: Flow) -> bool:
        return any(
            _among(flow.ingress_network_policy_rule_action, each.ingress_network_policy_rule_actions)
            and _among(flow.egress_network_policy_rule_action, each.egress_network_policy_rule_actions)
            for each in self._filters
        )


def _among(action: int, names: Sequence[str]) -> bool:
    return not names or ACTIONS.get(action, "None") in names


def _pretty(flow: Flow) -> Sequence[object]:
    row = list(_values(flow))
    for place, names, other in _WORDS:
        row[place] = names.get(row[place], other)
    return row
