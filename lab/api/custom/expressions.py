"""Client for the CEL worker process (see `worker`), which starts on first use."""

from __future__ import annotations

import threading
from typing import Any, NamedTuple

import msgspec

from runtime.worker import WorkerClient

_PATIENCE = 15.0  # wall-clock seconds; the worker limits its own CPU time
_encode = msgspec.json.Encoder().encode


class RuleInput(NamedTuple):
    """A CEL validation rule and the values of its variables."""

    rule: str
    message_expression: str
    values: dict[str, Any]


class Verdict(NamedTuple):
    """A CEL rule's result (a boolean or an evaluation error) and the output of its messageExpression."""

    result: bool | str
    message: str | None


class BudgetError(Exception):
    """The rules exceeded their time or memory budget, so no results are available."""


class Expressions:
    """A thread-safe client that sends one request at a time to the CEL worker."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._worker = WorkerClient("lab.api.custom.worker", _PATIENCE)

    def compile(self, rules: list[str]) -> list[str | None]:
        """Return each rule's compile error, or None if it is valid."""
        return self._ask({"compile": rules})

    def evaluate(self, asked: list[RuleInput]) -> list[Verdict]:
        """Evaluate the rules and return a verdict for each. Raises BudgetError."""
        encoded = [(rule, message, _encode(values)) for rule, message, values in asked]
        return [Verdict(*answer) for answer in self._ask({"evaluate": encoded})]

    def _ask(self, request: dict[str, Any]) -> list[Any]:
        with self._lock:
            try:
                return self._worker.call(request, list)
            except (OSError, EOFError) as error:
                raise BudgetError from error

    def close(self) -> None:
        with self._lock:
            self._worker.close()


ENGINE = Expressions()
