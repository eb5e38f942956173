"""The interface through which the CNI server calls the SecondaryNetwork feature."""

from __future__ import annotations

from abc import ABC, abstractmethod

from agent.core.cni.requests import Request


class SecondaryInterfaces(ABC):
    """Manages a sandbox's additional interfaces within CNI ADD and DEL. Methods raise CNIError."""

    @abstractmethod
    async def attach(self, request: Request) -> None:
        """Called after the primary interface is attached."""

    @abstractmethod
    async def detach(self, container_id: str) -> None:
        """Called after the primary interface is detached."""
