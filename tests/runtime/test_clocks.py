"""Clocks: what lasts or is due goes by the monotonic one, so that a jump of the wall clock changes nothing.

The wall clock is asked only where a moment is told to somebody: each place stands in the list below with its
reason, and any other fails this test.
"""

from __future__ import annotations

import ast
import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from aiohttp.test_utils import make_mocked_request

from agent.core.policies.readiness import PolicyReadiness, Readiness
from apiserver.auth import User
from apiserver.authentication import BearerTokens
from client.controller import Rotation
from client.endpoint import TokenFile
from runtime.backoff import Backoff
from runtime.loopclock import loop_time

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = (
    "agent",
    "aggregator",
    "multicluster",
    "antctl",
    "apis",
    "apiserver",
    "client",
    "computation",
    "controller",
    "runtime",
)

WALL = {
    ("time", "time"),
    ("time", "time_ns"),
    ("time", "localtime"),
    ("time", "gmtime"),
    ("time", "ctime"),
    ("datetime", "now"),
    ("datetime", "utcnow"),
    ("datetime", "today"),
    ("date", "today"),
}

TOLD = {
    "agent/container/start_ovs.py": "the name of a damaged database that is put aside",
    "agent/core/api/server.py": "certificates are valid by it",
    "agent/features/egress/status.py": "the times of conditions",
    "agent/features/encryption/guard.py": "when a node has left, for later processes",
    "agent/features/externalnode/controller.py": "the times of conditions",
    "agent/features/flowexport/clock.py": "the times of flow records, and of the kernel's connections",
    "agent/features/encryption/ipsec/certificates.py": "certificates say themselves when they begin and end",
    "agent/features/encryption/wireguard/feature.py": "the kernel dates handshakes by it",
    "agent/features/multicluster/report.py": "the time of a gateway's report",
    "agent/features/nodelatency/prober.py": "the kernel timestamps replies by it",
    "agent/features/packetcapture/capture.py": "the times of conditions",
    "agent/features/packetcapture/recorder.py": "the time of a pcapng statistics block",
    "antctl/health/conditions.py": "the age of a heartbeat or a Node",
    "antctl/migrate/lock.py": "the times in a Lease",
    "antctl/multicluster/gateways.py": "the age of a gateway's report",
    "controller/features/packetcapture/local.py": "the age of an object",
    "controller/features/statistics/latency.py": "the age of a deletion that another replica recorded",
    "controller/features/statistics/multicast.py": "the age of a report that another replica received",
    "client/authproviders.py": "a token expires at a time of day",
    "client/credentials.py": "a credential expires at a time of day",
    "controller/features/ipsec/signer.py": "when certificates begin and end",
    "agent/features/localapi/info.py": "the heartbeat in AntreaAgentInfo",
    "agent/core/api/certificate.py": "the age of a file that an earlier process wrote",
    "agent/host/portmap.py": "the age of a file that the container runtime wrote",
    "agent/features/localapi/paths.py": "when addresses of domain names end",
    "agent/features/egress/memberlist/client.py": "a number higher than that of the process before",
    "agent/core/packets/audit.py": "the time of a line",
    "runtime/rotation.py": "the time in a file's name, and the ages of files",
    "agent/features/statistics/totals.py": "which of a node's beginnings is the oldest",
    "agent/features/supportbundles/collector.py": "ages of log files",
    "aggregator/sinks/s3.py": "when a record was written",
    "aggregator/store/sink.py": "when a record was received, for later processes",
    "apiserver/authentication.py": "tokens say themselves when they end",
    "apiserver/certificates.py": "when certificates end",
    "apiserver/issuing.py": "when certificates begin and end, and the number in their names",
    "runtime/clock.py": "timestamps of objects",
    "apiserver/storage/resourceversions.py": "tells the versions of one process from those of another",
    "agent/features/proxy/health.py": "the times that load balancers are told",
    "agent/features/traceflow/observations.py": "when a node has seen a packet",
    "antctl/commands/supportbundle.py": "the time in a file name",
    "antctl/ui/widgets/parts.py": "the ages of heartbeats and events",
    "apiserver/diagnostics/bundles.py": "ages of log files and the times in an archive",
    "client/events.py": "the times of events, and the number in their names",
    "client/flowsenders/sender.py": "the export time of a message",
    "apiserver/dynamiccertificates/serving.py": "timestamps that other replicas read in the Secret",
    "apiserver/dynamiccertificates/rotation.py": "timestamps that other replicas read in the Secret",
    "controller/core/replicas/replication.py": "which replica has an agent's latest report",
    "controller/features/supportbundles/collections.py": "expiry counts from creationTimestamp",
    "controller/features/traceflow/assignment.py": "the timeout counts from the object's start time",
    "runtime/files.py": "the age of a temporary file that an earlier process left",
    "runtime/log.py": "the time of a line",
}


def nodes_of_files_with(pattern: str) -> Iterator[tuple[str, ast.AST]]:
    for package in PACKAGES:
        for path in sorted((ROOT / package).rglob("*.py")):
            if re.search(pattern, text := path.read_text()):
                name = path.relative_to(ROOT).as_posix()
                yield from ((name, node) for node in ast.walk(ast.parse(text)))


def wall_clock_calls() -> Iterator[tuple[str, int]]:
    for path, node in nodes_of_files_with("|".join(rf"\.{attribute}\b" for _, attribute in WALL)):
        if isinstance(node, ast.Attribute):
            owner = node.value
            name = owner.id if isinstance(owner, ast.Name) else getattr(owner, "attr", "")
            if (name, node.attr) in WALL:
                yield path, node.lineno


def test_the_wall_clock_is_asked_only_to_tell_a_moment() -> None:
    strange = [f"{path}:{line}" for path, line in wall_clock_calls() if path not in TOLD]
    assert strange == [], "durations and deadlines need time.monotonic(); else name the place and the reason"


def test_nothing_imports_a_clock_under_another_name() -> None:
    """``from time import time`` would hide from the test above."""
    found = []
    for path, node in nodes_of_files_with("from time import"):
        if isinstance(node, ast.ImportFrom) and node.module == "time":
            found += [f"{path}: {alias.name}" for alias in node.names if alias.name != "monotonic"]
    assert found == []


@pytest.fixture(params=[-5 * 3600.0, 5 * 3600.0], ids=["back", "ahead"])
def jump(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """From now on the wall clock is five hours off; the monotonic one is as it was."""
    real = time.time
    monkeypatch.setattr(time, "time", lambda: real() + request.param)
    assert abs(time.time() - real()) > 3600


async def test_what_is_remembered_for_a_while_outlives_a_jump(tmp_path: Path) -> None:
    asked = 0

    async def review(token: str) -> User | None:
        nonlocal asked
        asked += 1
        return User(token)

    tokens = BearerTokens(review, cache_seconds=600)
    http = make_mocked_request("GET", "/", headers={"Authorization": "Bearer t"})
    await tokens.authenticate(http)
    file = TokenFile(tmp_path / "token")
    (tmp_path / "token").write_text("one")
    await file()
    for seconds in (-18000.0, 18000.0):
        with pytest.MonkeyPatch.context() as patch:
            real = time.time
            patch.setattr(time, "time", lambda real=real, seconds=seconds: real() + seconds)
            await tokens.authenticate(http)
            (tmp_path / "token").write_text("two")
            assert await file() == {"Authorization": "Bearer one"}
    assert asked == 1


@pytest.mark.usefixtures("jump")
@pytest.mark.usefixtures("virtual_time")
async def test_wall_clock_jump_does_not_change_back_off_or_timeouts() -> None:
    backoff = Backoff(initial=1.0, maximum=30.0, jitter=0.0, reset_after=10.0)
    assert [backoff.next() for _ in range(3)] == [1.0, 2.0, 4.0]
    rotation = Rotation()
    rotation.replace(["a:1", "b:1"])
    first = rotation.choose()
    rotation.failed(first)
    assert rotation.choose() != first
    readiness = PolicyReadiness(lambda: False, lambda: True)
    readiness.note_realized(0)
    assert await readiness.wait("uid", 5) is Readiness.FROM_DISK
    assert loop_time() == 5
