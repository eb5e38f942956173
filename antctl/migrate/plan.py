"""The plan that ``antctl migrate`` prints before it changes anything."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

from antctl.errors import ServerFailure
from antctl.kube.client import Object, abbreviate
from antctl.migrate.drain import grace_period
from antctl.migrate.objects import qualified
from antctl.output.terminal import wrapped
from antctl.output.text import visible

_LONG_GRACE = 60  # seconds


@dataclass(slots=True)
class Plan:
    title: str
    checks_packets: bool
    steps: list[str] = field(default_factory=list)
    pods: list[str] = field(default_factory=list)
    disruptions: list[str] = field(default_factory=list)
    closed_connections: str = ""  # a table
    notes: list[str] = field(default_factory=list)
    losses: list[str] = field(default_factory=list)  # the user must confirm these
    obstacles: list[str] = field(default_factory=list)  # the user must remove these

    @contextmanager
    def checking(self, subject: str) -> Iterator[None]:
        """Ask for confirmation if the block cannot read its objects, so that a rollback stays possible.

        A conversion webhook, for example, is down while the Pod network is.
        """
        try:
            yield
        except ServerFailure as error:
            self.losses.append(f"antctl cannot check {subject}: {str(error).rstrip('.')}.")

    def add_checked_step(self, actions: str) -> None:
        self.steps.append(
            f"{actions}, and check with real packets." if self.checks_packets else f"{actions}."
        )

    def add_node_step(self, verb: str, nodes: Sequence[str], actions: str) -> None:
        if nodes:
            self.add_checked_step(f"{verb} {abbreviate(list(nodes))}, one at a time: {actions}")

    def add_pods(self, pods: Iterable[Object], is_evicted: Callable[[Object], bool]) -> None:
        pods, names, ended = list(pods), defaultdict(list), []
        for pod in pods:
            if pod["spec"].get("restartPolicy", "Always") == "Always":
                how = "evicted" if is_evicted(pod) else "restarted in place"
                names[pod["spec"]["nodeName"], how].append(qualified(pod))
            else:
                ended.append(qualified(pod))
        self.pods += [f"{node}, {how}: {', '.join(some)}" for (node, how), some in sorted(names.items())]
        if hooked := [qualified(pod) for pod in pods if _has_pre_stop(pod) and not is_evicted(pod)]:
            self.disruptions.append(
                f"A restart in place skips preStop hooks, which these Pods have: {', '.join(hooked)}."
            )
        if slow := [pod for pod in pods if grace_period([pod]) > _LONG_GRACE]:
            self.disruptions.append(
                f"antctl waits up to {grace_period(slow)} s for these Pods to stop, and their Node's other "
                f"Pods can be down meanwhile: {abbreviate(list(map(qualified, slow)))}."
            )
        if ended:
            self.losses.append(
                "These Pods are stopped before they complete. They run again only if their restartPolicy or "
                f"their Job's backoffLimit allows it: {', '.join(ended)}."
            )

    def to_text(self) -> str:
        sections = {
            "Steps": _items(f"{number}. {step}" for number, step in enumerate(self.steps, 1)),
            "Pods that are recreated": _items(self.pods or ["None."]),
            "What cannot move live": _items(f"- {each}" for each in self.disruptions),
            "Connections that the stored NetworkPolicies will close": [
                f"  {line}".rstrip() for line in self.closed_connections.splitlines()
            ],
            "Notes": _items(f"- {each}" for each in self.notes),
            "Needs your confirmation": _items(f"- {each}" for each in self.losses),
            "Must be resolved first": _items(f"- {each}" for each in self.obstacles),
        }
        blocks = ["\n".join([f"{heading}:", *lines]) for heading, lines in sections.items() if lines]
        return visible("\n\n".join([wrapped(self.title, 0), *blocks])) + "\n"


def _has_pre_stop(pod: Object) -> bool:
    containers = (*pod["spec"]["containers"], *pod["spec"].get("initContainers", ()))
    return any("preStop" in each.get("lifecycle", {}) for each in containers)


def _items(texts: Iterable[str]) -> list[str]:
    return [wrapped(f"  {text}") for text in texts]
