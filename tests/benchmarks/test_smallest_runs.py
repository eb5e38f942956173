"""Run each benchmark, and each command that CI does not run in full, at its smallest size.

The tests check the exit status and the result rows, never a speed.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import signal
import subprocess
import sys

import pytest

from benchmarks import compare
from benchmarks.datapath import traffic
from tests.antctl.ui import browser
from tests.kernel import guest
from tests.support import release
from tests.support.release import CHECKOUT

TIMEOUT = 900
CLEANUP_TIMEOUT = 120
pytestmark = pytest.mark.timeout(TIMEOUT + 2 * CLEANUP_TIMEOUT)


def skip_for(reason):
    return pytest.mark.skipif(bool(reason), reason=reason or "")


LAB, KUBERNETES, FAILOVER = pytest.mark.lab, pytest.mark.kubernetes, pytest.mark.failover
GUEST, BROWSER = skip_for(guest.why_not()), skip_for(browser.why_not())
TRAFFIC = skip_for(traffic.why_not())
HISTORY = skip_for(release.why_not(release.V0_1_0) or compare.why_not())


def case(command, expected, *marks):
    module, *arguments = shlex.split(command)
    tier = [] if FAILOVER in marks else [pytest.mark.runners]
    return pytest.param(module, arguments, expected, marks=[*tier, *marks], id=module)


def only(*rows):
    return shlex.join(f"--only={row}" for row in rows)


# Each benchmark's arguments besides --smoke, and its number of result rows. Rows that need their own process
# or lab are omitted if another row runs the same code.
BENCHMARKS = [
    case(f"encryption --repeat=1 {only('WireGuard')}", 3, GUEST),
    case(f"aggregation --flows=10 --repeat=1 {only('IPFIX to IPFIX', 'gRPC to log')}", 2, LAB),
    case("answers --scale=0 --repeat=1", 9, KUBERNETES),
    case("apiserver --scale=0 --repeat=1", 21, KUBERNETES),
    case("cluster --scale=0 --nodes=40 --samples=2", 7, KUBERNETES),
    case(f"compare {release.V0_1_0} --rounds=1 {only('imports: antctl')}", 2, HISTORY),
    case(f"computation {only('50 tiers', 'one pod changes', 'steps, 100', 'connect')}", 18),
    case(
        f"datapath --repeat=1 {only('userspace, loaded, Service', 'userspace, churn, Egress')}",
        2,
        LAB,
        TRAFFIC,
    ),
    case(f"failover --repeat=1 {only('node lost', 'two zones', 'planned move')}", 3, LAB, FAILOVER),
    case(f"flowexport {only(' 10,000', 'memory', 'IPFIX', 'sink: log', 'query')}", 13, LAB),
    case(f"flows {only('ordered', 'restart', 'memory', 'CNI', 'killed')}", 10, LAB),
    case("egress", 6),
    case("footprint --repeat=1", 8, LAB),
    case("gateways --repeat=1", 1, LAB),
    case("conntrack", 6, LAB),
    case("hostservices", 3, LAB),
    case(f"imports {only('antctl')}", 1),
    case("ippools", 3, LAB),
    case("latency", 1, LAB),
    case("layer7", 1, LAB),
    case("multicast --repeat=1", 3, LAB),
    case("multicluster --repeat=1 --services=1 --identities=1", 2, LAB),
    case(f"packetcapture {only('20,000')}", 1, LAB),
    case("packets", 4),
    case("pod_start", 3, LAB),
    case(f"policies {only('10,000 priorities', '5,000 CIDRs', 'named port')}", 3, LAB),
    case(f"realization --repeat=2 {only('updated', 'deleted', 'labels', 'at once')}", 5, LAB),
    case(f"replicas --repeat=1 {only('agent: hangs', 'leader: stopped')}", 2, LAB, FAILOVER),
    case(f"scale --nodes=5 --churn=1 --seconds=0.1 --samples=1 {only('3 replicas')}", 9, KUBERNETES),
    case(f"scale.node --nodes=2 --seconds=0.1 {only('gossip')}", 1, LAB),
    case("services", 3, LAB),
    case("ui --repeat=1", 7, KUBERNETES, BROWSER),
    case(f"whatif {only('1,000', 'analyzer')}", 3),
]
# Other commands, and a pattern for their output.
COMMANDS = [
    case(
        "tests.chaos --replay=flush-nftables:node-2@0 --output={tmp}",
        r"(?s)episode 1 .*recovery of new policy: .*violations: 0\n",
        LAB,
        FAILOVER,
        HISTORY,
    ),
    case("tests.watchcheck --minutes=0 --seed=1 --rounds-per-fault=1", r"No violation: .*\b4 faults"),
    case("tests.antctl.ui.pictures --all={tmp} --only=policies", r"policies-390-dark\.png", LAB, BROWSER),
]
# The remaining modules, and the file that runs each.
RUN_ELSEWHERE = {
    "tests.combinations.page": "tests/combinations/test_catalog.py",
    "benchmarks.guest": "benchmarks/encryption.py",
    "benchmarks.node": "benchmarks/flows.py",
    "benchmarks.scale.requests": "tests/cluster/test_runners.py",
    "benchmarks.served": "benchmarks/apiserver.py",
    "lab.demo": "tests/lab/test_command_line.py",
    "tests.cluster": "tests/cluster/test_runners.py",
    "tests.cluster.antrea": "tests/cluster/test_runners.py",
    "tests.cluster.mcsapi": "tests/cluster/test_runners.py",
    "tests.cluster.migration.upstream_agent": "tests/cluster/migration/upstream.py",
    "tests.cluster.policyapi": "tests/cluster/test_runners.py",
    "tests.cluster.prepare": "tools/setup",
    "tests.compat.output.record": "tests/compat/output/test_keys.py",
    "tests.kernel.kernel": "tools/setup",
    "tests.kubernetes.binaries": "tools/setup",
    "tests.support.durations": "tests/tools/test_parts.py",
    "tests.support.parts": "tests/tools/test_parts.py",
}


def run_module(module, *arguments):
    """Return the command's stdout. Fail unless it exits with status 0."""
    # Background jobs inherit an ignored SIGINT.
    command = ["env", "--default-signal=INT", sys.executable, "-m", module, *arguments]
    with subprocess.Popen(
        command, cwd=CHECKOUT, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, process_group=0
    ) as process:
        try:
            output, _ = process.communicate(timeout=TIMEOUT)
        except BaseException:
            os.killpg(process.pid, signal.SIGINT)  # lets it remove its lab and print where it waited
            try:
                print(process.communicate(timeout=CLEANUP_TIMEOUT)[0])
            finally:
                process.kill()
            raise
    print(output)
    assert process.returncode == 0, shlex.join(command)
    return output


@pytest.mark.parametrize(("module", "arguments", "count"), BENCHMARKS)
def test_benchmark_at_smallest_size_prints_its_rows(module, arguments, count, tmp_path):
    # The options of benchmarks.compare must stay valid too. Later options override them.
    compared = next((each for each in compare.BENCHMARKS if each.module == module), None)
    options = [word.format(data=tmp_path) for word in compared.options.split()] if compared else []
    result = tmp_path / "rows.json"
    output = run_module(f"benchmarks.{module}", "--smoke", f"--json={result}", *options, *arguments)
    rows = json.loads(result.read_text())
    assert len(rows) == count
    for row in rows:
        name = next(iter(row.values()))
        assert re.search(rf"^{re.escape(name)}  .*\d", output, re.MULTILINE), row
        assert not row.get("not started %"), "the controller did not admit a simulated agent's Pod"
    assert not compared or compare.figures(compared, rows)


@pytest.mark.parametrize(("module", "arguments", "pattern"), COMMANDS)
def test_command_at_smallest_size_prints_its_result(module, arguments, pattern, tmp_path):
    assert re.search(pattern, run_module(module, *(word.format(tmp=tmp_path) for word in arguments)))


@pytest.mark.runners
@HISTORY
def test_benchmarks_that_compare_copies_into_a_release_import_there(tmp_path):
    source = compare.export(release.V0_1_0, tmp_path / "source")
    modules = ", ".join(f"benchmarks.{name.removesuffix('.py')}" for name in compare.FROM_CHECKOUT)
    release.Installation(tmp_path / "venv", source).run("python", "-P", "-c", f"import {modules}")


def test_every_benchmark_and_documented_runner_has_a_smallest_run():
    programs = [
        *(path for path in CHECKOUT.glob("benchmarks/**/*.py") if '== "__main__"' in path.read_text()),
        *CHECKOUT.glob("benchmarks/**/__main__.py"),
        *CHECKOUT.glob("tests/**/__main__.py"),
    ]
    runnable = {
        ".".join(path.relative_to(CHECKOUT).with_suffix("").parts).removesuffix(".__main__")
        for path in programs
    }
    for pattern in ("Makefile", "*.md", "docs/**/*.md", "tests/**/*.md"):
        for path in CHECKOUT.glob(pattern):
            runnable.update(
                re.findall(r"-m ((?:benchmarks|tests)(?:\.[a-z]\w*)+|lab\.demo)", path.read_text())
            )
    covered = {*(f"benchmarks.{each.id}" for each in BENCHMARKS), *(each.id for each in COMMANDS)}
    missing = sorted(runnable - covered - set(RUN_ELSEWHERE))
    assert not missing, f"add {missing} to a table in this file"
    for module, file in RUN_ELSEWHERE.items():
        assert module.rpartition(".")[2] in (CHECKOUT / file).read_text(), f"{file} does not run {module}"
