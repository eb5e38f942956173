"""Declare flows for a changing set of items, rebuilding only those that changed."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping
from typing import Generic, TypeVarTuple

from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline.programmer import FlowProgrammer
from runtime.pace import paced

Arguments = TypeVarTuple("Arguments")


class KeyedFlows(Generic[*Arguments]):
    def __init__(
        self, programmer: FlowProgrammer, name: str, build: Callable[[*Arguments], Iterable[Flow]]
    ) -> None:
        self._programmer = programmer
        self._prefix = f"multicluster/{name}"
        self._build = build
        self._declared: dict[Hashable, tuple[*Arguments]] = {}

    async def replace(self, desired: Mapping[Hashable, tuple[*Arguments]]) -> None:
        """Declare ``build(*arguments)`` for each key, and remove the flows of all other keys."""
        async for key in paced([key for key in self._declared if key not in desired]):
            self._programmer.remove_owner(f"{self._prefix}/{key}")
            del self._declared[key]
        async for key, arguments in paced(desired.items()):
            if self._declared.get(key) != arguments:
                self._programmer.set_flows(f"{self._prefix}/{key}", list(self._build(*arguments)))
                self._declared[key] = arguments
