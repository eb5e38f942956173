"""Run an object in a worker process, for a library that would hold the GIL and block the event loop.

The object, arguments and results are pickled. All calls block, and must come from one thread.
"""

from __future__ import annotations

import pickle
from typing import Any

from aggregator.sinks.batching import Refused, Unavailable
from runtime import worker

SILENCE = 300.0  # seconds after which a process counts as hung; the object's own limits are far below


class Worker:
    def __init__(self, name: str, target: object) -> None:
        """Wrap ``target`` in a worker process, which starts at the first call and again after an exit."""
        self._name = name
        self._client = worker.WorkerClient(__name__, SILENCE, setup=pickle.dumps(target))

    def call(self, method: str, *arguments: object) -> Any:
        """Call a method in the worker. Raises the method's exception, or Unavailable."""
        try:
            response = self._client.call(pickle.dumps((method, arguments)), bytes)
        except (OSError, EOFError) as error:
            raise Unavailable(f"the process of {self._name} does not answer: {error}") from error
        result = pickle.loads(response)  # noqa: S301 - our own process has written it
        if isinstance(result, Exception):
            raise result
        return result

    def close(self) -> None:
        self._client.close()


def _call(target: object, request: bytes) -> bytes:
    method, arguments = pickle.loads(request)  # noqa: S301 - the parent has written it
    try:
        result = getattr(target, method)(*arguments)
    except (Unavailable, Refused) as error:
        result = error
    except Exception as error:
        result = RuntimeError(f"{type(error).__name__}: {error}")
    return pickle.dumps(result)


if __name__ == "__main__":
    worker.end_with_parent()
    worker.serve(_call, with_setup=pickle.loads)
