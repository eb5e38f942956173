"""Collect the bundles of the controller and agents concurrently. One failure does not stop the others."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, as_completed
from dataclasses import dataclass, field
from pathlib import Path

import click

from antctl.api import agent as agents
from antctl.api import controller
from antctl.api.session import Session
from antctl.errors import CommandError
from antctl.supportbundle import podlogs
from antctl.supportbundle.nodes import Agent
from antctl.supportbundle.source import Source

AT_ONCE = 32  # agents; each takes about a second, most of it waiting


@dataclass(slots=True)
class Outcome:
    """Failure reasons by Node name ("" for the controller). A ``partial`` bundle has only the Pod's logs."""

    wanted: int
    partial: dict[str, str] = field(default_factory=dict)
    failed: dict[str, str] = field(default_factory=dict)

    @property
    def nothing(self) -> bool:
        return len(self.failed) == self.wanted


@dataclass(frozen=True, slots=True)
class Collection:
    """Writes ``controller.tar.gz`` and ``agent_NODE.tar.gz`` into a directory."""

    session: Session
    directory: Path
    since: str = ""
    insecure: bool = False

    def run(
        self, with_controller: bool, chosen: list[Agent], tokens: agents.ShortLivedToken | None
    ) -> Outcome:
        """Collect all bundles, blocking until done. ``tokens`` authenticate to the agents."""
        errands: dict[str, Callable[[], str]] = {"": self._controller} if with_controller else {}
        for each in chosen:
            assert tokens is not None
            errands[each.name] = lambda each=each: self._agent(each, tokens)  # type: ignore[misc]
        outcome = Outcome(len(errands))
        with ThreadPoolExecutor(AT_ONCE) as pool:
            futures = {pool.submit(errand): name for name, errand in errands.items()}
            try:
                for future in _shown(futures):
                    name = futures[future]
                    try:
                        if reason := future.result():
                            outcome.partial[name] = reason
                    except CommandError as error:
                        outcome.failed[name] = str(error)
            finally:
                pool.shutdown(cancel_futures=True)  # after Ctrl-C: no more than those that have begun
        return outcome

    def _controller(self) -> str:
        def source() -> Source:
            return Source(self.session, "controller", controller.one_of_several(self.session, self.insecure))

        return self._collect(source, "controller.tar.gz")

    def _agent(self, agent: Agent, tokens: agents.ShortLivedToken) -> str:
        async def header() -> dict[str, str]:
            return tokens.now()  # it may block: this thread has nothing else to do

        def source() -> Source:
            endpoint = agents.endpoint(self.session, agent.name, agent.info, agent.node, self.insecure)
            endpoint.headers = header
            return Source(self.session, "agent", endpoint)

        if not agent.node:
            raise CommandError("there is no such Node")
        return self._collect(source, f"agent_{agent.name}.tar.gz", agent.name)

    def _collect(self, source: Callable[[], Source], file: str, node: str = "") -> str:
        """Collect one bundle, or fall back to the Pod's logs and return why. Raises CommandError if both
        fail.
        """
        target = self.directory / file
        try:
            source().collect(target, self.since)
        except CommandError as error:
            try:
                podlogs.collect(self.session, target, self.since, node)
            except CommandError as second:
                raise CommandError(f"{error}; its Pod's logs: {second}") from error
            return str(error)
        return ""


def _shown(futures: dict[Future[str], str]) -> Iterator[Future[str]]:
    """Yield the futures as they complete, with a progress bar on a terminal."""
    if not sys.stderr.isatty():
        yield from as_completed(futures)
        return
    with click.progressbar(
        length=len(futures), label="Collecting", show_percent=True, show_eta=True, file=sys.stderr
    ) as bar:
        for future in as_completed(futures):
            yield future
            bar.update(1)
