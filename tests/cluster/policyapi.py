"""The conformance suite of sigs.k8s.io/network-policy-api, unchanged and with all its features.

python -m tests.cluster.policyapi [FOCUS]        all cases, or those whose names match
"""

from __future__ import annotations

import argparse
import re
import signal
import sys
from datetime import datetime
from pathlib import Path

from tests.cluster import images, prepare, programs, suite
from tests.cluster.cluster import Cluster, running
from tests.cluster.machine import MachineError
from tests.kubernetes import binaries

DEFINITION = "config/crd/experimental/policy.networking.k8s.io_clusternetworkpolicies.yaml"
HOURS = 2
STATES = {"PASS": "passed", "FAIL": "failed", "SKIP": "skipped"}
_ENDED = re.compile(r"--- (PASS|FAIL|SKIP): TestConformance/(\w+) \(([\d.]+)s\)")


def run(cluster: Cluster, focus: str, log: Path) -> list[suite.Case]:
    """Raises SuiteError and MachineError."""
    source = binaries.go_run(
        "list", "-m", "-f", "{{.Dir}}", programs.POLICY_API, module=programs.POLICY_MODULE
    )
    definition = Path(source.strip(), DEFINITION)
    cluster.kubectl("create", "-f", definition)
    cluster.kubectl("wait", "--for=condition=Established", "-f", definition)
    for node in cluster.nodes:
        node.machine.run("ctr", "-n", "k8s.io", "images", "import", images.of_policy_suite(), timeout=600)
    cluster.plane.machine.run(
        "sh", "-c", 'exec "$@" >"$0" 2>&1', log, "env", f"KUBECONFIG={cluster.plane.admin}",
        programs.require(programs.POLICY_SUITE), "-test.v", f"-test.run=^TestConformance$/({focus})",
        "-all-features", "-cleanup-base-resources=false", check=False, timeout=HOURS * 3600,
    )  # fmt: skip
    said = log.read_text(errors="replace")
    cases = [suite.Case(name, STATES[word], float(took), "") for word, name, took in _ENDED.findall(said)]
    if not cases:
        raise suite.SuiteError(f"no case matches {focus!r}, or the suite did not start: {said[-1500:]}")
    return cases


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.cluster.policyapi")
    parser.add_argument("focus", nargs="?", default="", help="a regular expression for the names of cases")
    focus = parser.parse_args().focus
    if (reason := prepare.why_not()) is not None:
        sys.exit(reason)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # with everything that has to be cleaned up
    log = programs.directory().parent / "reports" / f"policyapi-{datetime.now():%Y-%m-%d-%H%M%S}.txt"
    log.parent.mkdir(parents=True, exist_ok=True)
    print(f"the log will be {log}", file=sys.stderr)
    try:
        programs.require(programs.POLICY_SUITE)
        images.of_policy_suite()
        with running(gates={"ClusterNetworkPolicy": True}) as cluster:
            cases = run(cluster, focus, log)
    except (binaries.Unavailable, MachineError, suite.SuiteError) as problem:
        sys.exit(str(problem))
    for case in cases:
        print(f"{case.state:8}{case.seconds:5.0f} s  {case.title}")
    passed = sum(case.state == "passed" for case in cases)
    print(f"{passed} of {len(cases)} passed")
    sys.exit(passed != len(cases))


if __name__ == "__main__":
    main()
