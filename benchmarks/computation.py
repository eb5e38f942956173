"""Measure the policy computation's time and memory on upstream's six startup test clusters and one more.

    python -m benchmarks.computation [--only ROW] [--json FILE] [--repeat N] [--upstream PROGRAM]

- **compute**: seconds from decoded objects in memory until all groups and policies are computed and all
  events of an unfiltered watch are encoded as protobuf, including envelope and frame.
- **start**: seconds from the raw JSON lists to the same point. The lists are paginated, as from
  kube-apiserver; reading a page from its file is not counted.
- **peak RSS**: measured in the *start* process, with all of antrea-controller's imports loaded.
- **elapsed**, **upstream**: with ``--upstream``, the elapsed seconds of *compute* and of upstream's benchmark
  for that cluster, which reports no CPU time. The two alternate, and **speedup** is the median of upstream /
  elapsed. PROGRAM is the test binary of pkg/controller/networkpolicy. It does less work: it encodes no
  events, and ends before it computes the members of applied-to groups.
- **events**: ADDED events of address groups, applied-to groups and policies.

Other seconds are CPU time, since the work is single-threaded and never waits. Each measurement uses a new
process, and the median is shown. One row changes a Pod's IP in the fully loaded first cluster and measures
the time until the events are encoded.

The *steps* rows run the controller's core (benchmarks.steps) with 1,000 nodes watching. For each event they
report the longest event-loop step and iteration (a timer's worst delay) in CPU time, and the seconds until
the loop is idle. In the *connect* row, 1,000 nodes open three watches each.
"""

from __future__ import annotations

import argparse
import gc
import importlib
import json
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from benchmarks import common, shapes, steps

LAST_ROW = "one pod changes, against the first shape"
STEPS = {
    f"steps, {name}: {event}": (shape, event)
    for name, shape in zip(("25k namespaces", "100 namespaces"), shapes.SHAPES, strict=False)
    for event in steps.EVENTS
}
CONNECT = "connect: 1,000 nodes, three watches each, first shape"
ROWS = [*shapes.SHAPES, LAST_ROW, *STEPS, CONNECT]
UPSTREAM = {  # upstream's names for the cluster shapes
    "25k namespaces, 100k pods, 75k policies": "SmallNamespaces",
    "100 namespaces, 100k pods, 10.1k policies": "LargeNamespaces",
    "1 namespace, 10k pods × 10k policies": "OneNamespace",
    "a policy per pod, 10k": "NetpolPerPod",
    "a policy per external entity, 10k": "ANNPPerExternalEntity",
    "1k namespaces, 100k pods, 10k policies, cluster-scoped peers": "ClusterScopedNetpol",
}
COLUMNS = [
    "shape",
    "compute s",
    "start s",
    "peak RSS MB",
    "elapsed s",
    "upstream s",
    "speedup",
    "speedup range",
    "address groups",
    "applied-to groups",
    "policies",
    "p50 ms",
    "p99 ms",
    "longest step ms",
    "p99 step ms",
    "longest turn ms",
    "seconds",
    "sent MB",
    "growth MB",
    "cause",
]


# --- inside the measured process ------------------------------------------------------------------------


def import_everything() -> None:
    """Load all of antrea-controller's imports, so that memory use is representative."""
    importlib.import_module("controller.main")


def peak_rss() -> float:
    """Return the peak RSS in MB. getrusage's maximum survives exec and would include the parent's."""
    for line in Path("/proc/self/status").read_text().splitlines():
        if line.startswith("VmHWM:"):
            return int(line.split()[1]) / 1024
    raise RuntimeError("/proc/self/status has no VmHWM line")


class Encoder:
    """Encode and count changes as the stores encode them for an unfiltered watch."""

    def __init__(self) -> None:
        from apis import envelope
        from apis.record import Media

        self._watch_frame = envelope.watch_frame_typed
        self._types = {each: envelope.watch_event_type(each) for each in ("ADDED", "MODIFIED", "DELETED")}
        self._protobuf = Media.PROTOBUF
        kinds = {
            "addressgroups": "AddressGroup",
            "appliedtogroups": "AppliedToGroup",
            "networkpolicies": "NetworkPolicy",
        }
        self._prefixes = {
            resource: envelope.type_meta("controlplane.antrea.io/v1beta2", kind)
            for resource, kind in kinds.items()
        }
        self.events = dict.fromkeys(kinds, 0)
        self.modified = 0
        self.bytes = 0

    def encode(self, changes: Iterable[Any]) -> None:
        version = 1 << 32
        for change in changes:
            version += 1
            if change.new is not None:
                event = "ADDED" if change.old is None else "MODIFIED"
                body = change.new.encode(self._protobuf, None, str(version))
                self.modified += change.old is not None
            else:
                event = "DELETED"
                body = change.old.tombstone(self._protobuf, str(version))
            frame = self._watch_frame(self._types[event], self._prefixes[change.resource], body)
            self.bytes += len(frame)
            self.events[change.resource] += 1


def inputs(graph: Any) -> list[tuple[str, Any, Any]]:
    """Return (file name, codec, upsert method) for each file of a data set."""
    from apis.antrea.codec import EXTERNAL_ENTITIES, POLICIES, TIERS
    from apis.kubernetes.codec import NAMESPACES, NETWORK_POLICIES, PODS

    return [
        ("namespaces", NAMESPACES, graph.upsert_namespace),
        ("pods", PODS, graph.upsert_pod),
        ("externalentities", EXTERNAL_ENTITIES, graph.upsert_external_entity),
        ("tiers", TIERS, graph.upsert_tier),
        ("networkpolicies", NETWORK_POLICIES, graph.upsert_network_policy),
        ("antreapolicies", POLICIES, graph.upsert_antrea_policy),
    ]


def measure_compute(directory: Path) -> dict[str, Any]:
    from computation.graph import Graph

    decoded: list[tuple[Any, list[Any]]] = []
    graph, encoder = Graph(), Encoder()
    for kind, codec, upsert in inputs(graph):
        objects: list[Any] = []
        for page in shapes.pages(directory, kind):
            objects.extend(codec.page(page)[1])
        decoded.append((upsert, objects))
    gc.collect()
    gc.freeze()
    gc.disable()  # as the controller does while it loads
    started, began = time.process_time(), time.perf_counter()
    for upsert, objects in decoded:
        for each in objects:
            upsert(each)
    encoder.encode(graph.flush())
    return {"compute s": time.process_time() - started, "elapsed s": time.perf_counter() - began}


def load(directory: Path) -> tuple[Any, Encoder, float]:
    """Simulate controller startup and return the graph, the encoder and the CPU seconds used."""
    from computation.graph import Graph

    graph, encoder = Graph(), Encoder()
    gc.collect()
    gc.freeze()
    gc.disable()
    seconds = 0.0
    for kind, codec, upsert in inputs(graph):
        for page in shapes.pages(directory, kind):
            started = time.process_time()
            for each in codec.page(page)[1]:
                upsert(each)
            seconds += time.process_time() - started
    started = time.process_time()
    encoder.encode(graph.flush())
    seconds += time.process_time() - started
    return graph, encoder, seconds


def measure_start(directory: Path) -> dict[str, Any]:
    _, encoder, seconds = load(directory)
    return {
        "start s": seconds,
        "peak RSS MB": peak_rss(),
        "address groups": encoder.events["addressgroups"],
        "applied-to groups": encoder.events["appliedtogroups"],
        "policies": encoder.events["networkpolicies"],
    }


def measure_change(directory: Path) -> dict[str, Any]:
    """Measure the ms from a decoded Pod with a new IP to its encoded events."""
    import msgspec

    from apis.kubernetes.codec import PODS
    from apis.kubernetes.core import PodIP

    graph, encoder, _ = load(directory)
    gc.collect()
    gc.freeze()
    gc.enable()
    page = next(iter(shapes.pages(directory, "pods")))
    pods = PODS.page(page)[1]
    times = []
    for number in range(common.size(4000, smoke=100)):
        pod = pods[number % len(pods)]
        address = f"192.0.2.{number // len(pods) + 1}"  # a new IP on each pass over the Pods
        moved = msgspec.structs.replace(pod.status, pod_ips=(PodIP(address),))
        changed = msgspec.structs.replace(pod, status=moved)
        started = time.perf_counter()
        graph.upsert_pod(changed)
        encoder.encode(graph.flush())
        times.append((time.perf_counter() - started) * 1000)
    assert encoder.modified == len(times), "each change of a pod has to change one address group"
    cuts = statistics.quantiles(times, n=100)
    return {"p50 ms": cuts[49], "p99 ms": cuts[98]}


MEASURES = {
    "compute": measure_compute,
    "start": measure_start,
    "change": measure_change,
    "steps": steps.measure_steps,
    "connect": steps.measure_connect,
}


# --- outside --------------------------------------------------------------------------------------------


def fresh_process(measure: str, directory: Path) -> dict[str, Any]:
    command = [sys.executable, "-m", "benchmarks.computation", "--measure", measure, "--data", str(directory)]
    done = subprocess.run(command, stdout=subprocess.PIPE, check=True, text=True)
    result: dict[str, Any] = json.loads(done.stdout)
    return result


def repeated(measure: str, directory: Path, times: int) -> dict[str, Any]:
    return _medians([fresh_process(measure, directory) for _ in range(times)])


def upstream_seconds(program: Path, shape: str) -> float:
    name = f"BenchmarkInitXLargeScaleWith{UPSTREAM[shape]}"
    command = [program.resolve(), "-test.run=^$", f"-test.bench=^{name}$", "-test.benchtime=1x"]
    said = subprocess.run(command, stdout=subprocess.PIPE, check=True, text=True).stdout
    found = re.search(r"(\d+) ns/op", said)
    if found is None:
        sys.exit(f"--upstream: {program} has no {name}")
    return int(found[1]) / 1e9


def against_upstream(program: Path, shape: str, directory: Path, times: int) -> dict[str, Any]:
    """Alternate *compute* with upstream's benchmark, and compare their elapsed times."""
    ours, theirs = [], []
    for is_ours in common.by_turns((True, False), times):
        if is_ours:
            ours.append(fresh_process("compute", directory))
        else:
            theirs.append(upstream_seconds(program, shape))
    speedups = [seconds / run["elapsed s"] for run, seconds in zip(ours, theirs, strict=True)]
    return _medians(ours) | {
        "upstream s": statistics.median(theirs),
        "speedup": statistics.median(speedups),
        "speedup range": common.value_range(speedups),
    }


def _medians(results: list[dict[str, Any]]) -> dict[str, Any]:
    """Return each column's median, or its most frequent value if it is text."""
    return {
        key: (statistics.mode if isinstance(first, str) else statistics.median)(
            [each[key] for each in results]
        )
        for key, first in results[0].items()
    }


class Bench:
    def __init__(self, data: Path, times: int, upstream: Path | None) -> None:
        self._data = data
        self._upstream = upstream
        self._times = times
        self._steps: dict[str, dict[str, dict[str, Any]]] = {}  # by shape and event

    def _steps_of(self, shape: str, progress: common.Progress) -> dict[str, dict[str, Any]]:
        """Return a shape's results by event. One process measures all events in sequence."""
        if shape not in self._steps:
            directory = self._directory(shape, progress)
            progress(f"  all events of this shape, {self._times} times")
            runs = [fresh_process("steps", directory)["rows"] for _ in range(self._times)]
            self._steps[shape] = {
                same[0]["event"]: _medians([{k: v for k, v in row.items() if k != "event"} for row in same])
                for same in zip(*runs, strict=True)
            }
        return self._steps[shape]

    def _directory(self, shape: str, progress: common.Progress) -> Path:
        directory = self._data / common.size("", smoke="smoke") / str(list(shapes.SHAPES).index(shape))
        if not directory.exists():
            progress("  generating its JSON lists (not measured)")
            # Use a separate process, so that the generator's memory is not measured.
            command = [sys.executable, "-m", "benchmarks.computation", "--generate", shape]
            subprocess.run([*command, "--data", str(directory)], check=True)
        return directory

    def measure(self, row: str, progress: common.Progress) -> Mapping[str, Any]:
        if row in STEPS:
            shape, event = STEPS[row]
            return self._steps_of(shape, progress)[event]
        shape = next(iter(shapes.SHAPES)) if row in (LAST_ROW, CONNECT) else row
        directory = self._directory(shape, progress)
        if row == LAST_ROW:
            progress("  loading, then changing one pod 4,000 times")
            return repeated("change", directory, self._times)
        if row == CONNECT:
            progress("  loading, then connecting")
            return repeated("connect", directory, self._times)
        progress(f"  compute and start, {self._times} times")
        if self._upstream and shape in UPSTREAM:
            compute = against_upstream(self._upstream, shape, directory, self._times)
        else:
            compute = {"compute s": repeated("compute", directory, self._times)["compute s"]}
        return compute | repeated("start", directory, self._times)


def main() -> None:
    parser = common.parser("The computation on upstream's start-up shapes.", ROWS)
    parser.add_argument(
        "--repeat", type=common.count, default=3, help="processes per measurement (default 3)"
    )
    parser.add_argument("--data", type=common.directory, help="keep the generated lists in this directory")
    parser.add_argument("--upstream", metavar="PROGRAM", type=Path, help="its compiled test")
    parser.add_argument("--measure", choices=MEASURES, help=argparse.SUPPRESS)
    parser.add_argument("--generate", choices=shapes.SHAPES, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.upstream and common.is_smoke_run():
        parser.error("--smoke cannot shrink upstream's clusters: omit it or --upstream")
    if arguments.generate:
        shapes.write(shapes.SHAPES[arguments.generate], arguments.data)
        return
    if arguments.measure:
        import_everything()
        print(json.dumps(MEASURES[arguments.measure](arguments.data)))
        return
    title = f"Computation; median of {arguments.repeat} processes each; {common.conditions()}"
    with tempfile.TemporaryDirectory(prefix="antrea-benchmark-") as temporary:
        bench = Bench(arguments.data or Path(temporary), arguments.repeat, arguments.upstream)
        common.run(title, COLUMNS, ROWS, bench.measure, arguments)


if __name__ == "__main__":
    main()
