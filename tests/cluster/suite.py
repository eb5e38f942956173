"""Kubernetes' own suite against a running cluster, and what became of each case."""

from __future__ import annotations

import itertools
import re
import xml.etree.ElementTree as xml
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path

from tests.cluster import programs, variant
from tests.cluster.cluster import Cluster

HOURS = 6
PART = 4  # cases, at most, that one process of the suite judges: it takes a second to start
# What cannot pass here, whatever the project does; docs/reference/conformance.md says why.
IMPOSSIBLE = "|".join(
    (
        r"\[Disruptive\]", "SCTPConnectivity", "Internet connection", "nameserver Forward", "evicted pods",
        "KubeProxy", "kube-proxy urls", "IPerf2",
        r"\[Feature:(LoadBalancer|PerformanceDNS|OffByDefault)\]",
        *(() if variant.DUAL_STACK else ("IPv6DualStack",)),
    )
)  # fmt: skip
LABELS = r" \[sig-[a-z-]+(, [^\]]*)?\]$"  # which a report puts behind the title
FLAGS = (
    "--provider=skeleton", "--num-nodes=2", "--node-os-distro=debian", "--minStartupPods=0",
    "--dump-logs-on-failure=false", "--ginkgo.no-color", "--ginkgo.v", f"--ginkgo.timeout={HOURS}h",
)  # fmt: skip


class SuiteError(Exception):
    """The suite judged nothing; the text has the end of its log."""


@dataclass(frozen=True)
class Case:
    title: str  # as the suite chooses by it
    state: str  # passed, failed, skipped, timedout, …
    seconds: float
    reason: str  # of a failure, or why the case cannot run here

    @property
    def name(self) -> str:
        """Without the words that only choose cases, except Conformance."""
        return re.sub(r"^\[sig-network\] | \[(?!Conformance)[\w:-]+(, [\w:-]+)*\]", "", self.title).strip()

    @property
    def group(self) -> str:
        """The suite's own, such as Netpol or Services."""
        return self.name.partition(" ")[0]


def run(
    cluster: Cluster,
    focus: str,
    skip: str,
    reports: Path,
    jobs: int = 1,
    say: Callable[[str], None] = lambda text: None,
) -> list[Case]:
    """The cases whose titles match ``focus`` and not ``skip``. Most of the time a case waits for its Pods, so
    there may be several ``jobs`` at a time; ``say`` hears of each case when it is over. Raises SuiteError."""
    chosen = _run(cluster, focus, skip, reports / "chosen", "--ginkgo.dry-run")
    titles = sorted(case.title for case in chosen)
    alone = [title for title in titles if "[Serial]" in title]
    others = [title for title in titles if "[Serial]" not in title]
    found: list[Case] = []
    numbers = itertools.count()

    def judge(some: list[str], number: int) -> list[Case]:
        focus = "|".join(rf"{re.escape(title)}\s*$" for title in some)  # reports leave spaces out at the end
        return _run(cluster, focus, "", reports / str(number))

    for together, workers in ((others, jobs), (alone, 1)):
        pool = ThreadPoolExecutor(workers)
        try:
            size = min(PART, len(together) // (2 * workers) or 1)
            parts = [together[start : start + size] for start in range(0, len(together), size)]
            for done in as_completed([pool.submit(judge, part, next(numbers)) for part in parts]):
                for case in done.result():
                    found.append(case)
                    say(
                        f"{len(found)} of {len(titles)}: {case.state} after {case.seconds:.0f} s: {case.name}"
                    )
        finally:
            # Whoever is interrupted does not wait for the cases: they end with the cluster.
            pool.shutdown(wait=False, cancel_futures=True)
    lost = set(titles) - {case.title for case in found}
    return found + [Case(title, "lost", 0.0, "the suite has not reported it") for title in sorted(lost)]


def _run(cluster: Cluster, focus: str, skip: str, reports: Path, *flags: str) -> list[Case]:
    reports.mkdir(parents=True)
    log = reports / "log.txt"
    cluster.plane.machine.run(
        "sh", "-c", 'exec "$@" >"$0" 2>&1', log, programs.require(programs.SUITE), *FLAGS, *flags,
        f"--kubeconfig={cluster.plane.admin}", f"--report-dir={reports}",
        f"--ginkgo.focus={focus}", f"--ginkgo.skip={skip}", check=False, timeout=HOURS * 3600,
    )  # fmt: skip
    cases = [case for report in reports.glob("junit*.xml") for case in read(report)]
    if not cases:
        said = log.read_text(errors="replace")[-1500:]
        raise SuiteError(f"no case matches {focus[:200]!r}, or the suite did not start: {said}")
    return cases


def read(report: Path) -> Iterator[Case]:
    """The cases of a JUnit report that were chosen. The others are in it, too, as skipped for no reason."""
    for element in xml.parse(report).iter("testcase"):
        name, state = element.get("name", ""), element.get("status", "")
        notes = [
            child.get("message") or "" for child in element if child.tag in ("failure", "error", "skipped")
        ]
        reason = " ".join(" ".join(notes).split())
        if name.startswith("[It] ") and (state != "skipped" or reason not in ("", "skipped")):
            title = re.sub(LABELS, "", name.removeprefix("[It] "))
            yield Case(title, state, float(element.get("time", "0")), reason)


def table(cases: Sequence[Case]) -> str:
    lines = []
    for state in sorted({case.state for case in cases}):
        chosen = sorted((case for case in cases if case.state == state), key=lambda case: case.name)
        lines.append(f"{state}: {len(chosen)}")
        for case in chosen:
            lines.append(f"  {case.seconds:5.0f} s  {case.name}")
            if case.reason:
                lines.append(f"           {case.reason[:300]}")
    return "\n".join([*lines, *totals(cases)])


def totals(cases: Sequence[Case]) -> Iterator[str]:
    """A line for each group: how many of its cases ended how."""
    groups: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for case in cases:
        groups[case.group][case.state] += 1
    for group, states in sorted(groups.items()):
        yield f"{group}: " + ", ".join(f"{count} {state}" for state, count in sorted(states.items()))
