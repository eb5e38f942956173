"""Print the findings of a run as they occur, and keep them in a file of JSON lines."""

from __future__ import annotations

import json
import math
import os
import statistics
import time
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from tests.chaos import verdicts
from tests.chaos.schedule import Fault
from tests.chaos.traffic import Observation

RECOVERY_LIMIT = 10.0  # seconds
# These also wait for a report interval or a protocol timer.
PERIODIC = {"latency reports": 20.0, "flow records": 20.0, "BGP": 10.0}


def _clock(moment: float | None = None) -> str:
    return time.strftime("%H:%M:%S", time.localtime(moment))


class Report:
    def __init__(self, path: Path) -> None:
        self.episode = "start"
        self.violations: list[str] = []
        self._path = path
        self._exceptions: Counter[str] = Counter()
        self._recoveries: defaultdict[str, list[float]] = defaultdict(list)
        self._series: defaultdict[str, list[int]] = defaultdict(list)

    def log(self, text: str, **data: object) -> None:
        print(_clock(), text, flush=True)
        with self._path.open("a") as file:
            print(json.dumps({"time": time.time(), "episode": self.episode, "text": text, **data}), file=file)

    def add_violation(self, text: str) -> None:
        self.violations.append(f"{self.episode}: {text}")
        self.log(f"  VIOLATION {text}")

    def add_observations(
        self,
        observations: Iterable[Observation],
        faults: Sequence[Fault],
        recovered: float = math.inf,
        enforced: float = math.inf,
    ) -> None:
        """After the time ``recovered``, the faults explain only broken connections, which show late.

        After the time ``enforced``, they explain no denied packet.
        """
        grouped = defaultdict(list)
        for observation in observations:
            late = observation.time > recovered and observation.symptom is not verdicts.Symptom.BROKEN
            late |= observation.time > enforced and observation.symptom is verdicts.Symptom.LEAK
            grouped[observation.path, observation.symptom, late].append(observation)
        for (path, symptom, late), group in grouped.items():
            span = f"{len(group)} from {_clock(group[0].time)} to {_clock(group[-1].time)}"
            text = f"{path.name}: {symptom} ({span}; {group[0].detail})"
            if late:
                self.add_violation(f"{text} after the recovery")
            elif reason := verdicts.exception_for(symptom, path.route, faults):
                self._exceptions[f"{symptom}: {reason}"] += 1
                self.log(f"  exception {text}: {reason}")
            else:
                self.add_violation(text)

    def add_recovery(self, seconds: Mapping[str, float], limit: float) -> None:
        slowest = sorted(seconds, key=seconds.__getitem__, reverse=True)[:4]
        times = ", ".join(f"{name} {seconds[name]} s" for name in slowest)
        self.log(f"  recovery at load {os.getloadavg()[0]:.1f}: {times}", recovery=seconds)
        for name, took in seconds.items():
            self._recoveries[name].append(took)
            if took > (allowed := limit + PERIODIC.get(name, 0)):
                self.add_violation(f"{name} took {took} s to recover; the limit is {allowed:.0f} s")

    def add_sample(self, values: Mapping[str, int]) -> None:
        self.log("  resources sampled", resources=values)
        for name, value in values.items():
            self._series[name].append(value)

    def finish(self) -> None:
        """Check the resources for growth, and print the summary."""
        self.episode = "whole run"
        for name, times in sorted(self._recoveries.items()):
            self.log(f"recovery of {name}: median {statistics.median(times):.1f} s, maximum {max(times)} s")
        for name, values in self._series.items():
            early, late = verdicts.levels(name, values)
            note = " (too few samples to check)" if len(values) < verdicts.MIN_SAMPLES else ""
            self.log(f"{name}: {early} early, {late} late{note}")
        for message in verdicts.growth(self._series):
            self.add_violation(message)
        for reason, count in sorted(self._exceptions.items()):
            self.log(f"exceptions: {count} of {reason}")
        self.log("\n  ".join([f"violations: {len(self.violations)}", *self.violations]))
