"""Commands that print JSON, and the labs in which the current code or a release runs them."""

from __future__ import annotations

import os
import secrets
import shlex
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from lab.clusterset import ClusterSet
from lab.handle import Lab
from tests.support.patience import stretched
from tests.support.release import CHECKOUT
from tests.support.waiting import wait_until

AGENT_CONFIG = CHECKOUT / "docs/examples/multicast.conf"

Run = Callable[[str], subprocess.CompletedProcess[str]]


@dataclass(frozen=True)
class Scenario:
    commands: list[str]
    lab_options: tuple[str, ...] = ()  # without any, no lab runs
    preparation: tuple[str, ...] = ()  # commands that must succeed first


def _antctl(commands: str, place: str = "") -> list[str]:
    prefix = place and f"antrea-lab exec {place} -- "
    return [f"{prefix}antctl {each.strip()} -o json" for each in commands.split(";")]


_POLICY_TOOLS = _antctl(
    "what-if -f deny.yaml; what-if -f range.yaml; lint; verify -f expect.yaml;"
    "explain web svc/db:5432; explain db web:80"
)
_EVERYWHERE = "version; get networkpolicy; get addressgroup; get appliedtogroup; get featuregates"
_REVIEWS = "/apis/reachability.antrea.io/v1alpha1/namespaces/default/localchangereviews"

SCENARIOS = {
    "manifests": Scenario(
        [f"{each} --from cluster.yaml" for each in _POLICY_TOOLS + _antctl("lint --from deny.yaml")]
    ),
    "cluster": Scenario(
        [
            *_POLICY_TOOLS,
            *_antctl("get flowrecords --dstport 5432; get recordmetrics", "flow-aggregator"),
            f"kubectl create --raw {_REVIEWS} -f review.json",
            f"kubectl create --raw {_REVIEWS} -f review-range.json",
            *_antctl(
                f"{_EVERYWHERE}; get controllerinfo; get networkpolicystats; status;"
                "query networkpolicyevaluation -S default/web -D default/db;"
                "flows --to default/db --limit 1; flows --to default/db --top bytes;"
                "traceflow -S default/db -D default/web -f tcp,tcp_dst=80"
            ),
            *_antctl("query endpoint -n default -p db", "antrea-controller"),
            *_antctl(
                f"{_EVERYWHERE}; log-level; get agentinfo; get podinterface; get ovsflows;"
                "get networkpolicystats; get memberlist; get podmulticaststats; get serviceexternalip;"
                "get bgppolicy; get bgppeers; get bgproutes",
                "node/node-1",
            ),
        ],
        ("--flows", "--feature-gates BGPPolicy=true,ServiceExternalIP=true"),
        ("antrea-lab apply -f features.yaml -f cluster.yaml", "antrea-lab probe default/web default/db:5432"),
    ),
    "clusterset": Scenario(
        _antctl(
            "mc status; mc get clusterset -A; mc get membertoken -A;"
            "mc get resourceexport -A; mc get resourceimport -A"
        ),
        ("--clusters 2",),
        ("antrea-lab apply -f cluster.yaml -f export.yaml",),
    ),
}


@contextmanager
def running(scenario: Scenario, programs: Path, *options: str) -> Iterator[Run]:
    """Yield a function that runs a command in the scenario, with the directory ``programs`` on the PATH.

    ``options`` are further ones for `antrea-lab up`. Those that an old release lacks are left out.
    """
    lab = Lab(f"json-{secrets.token_hex(2)}")
    environment = {key: value for key, value in os.environ.items() if not key.startswith("PYTHON")} | {
        "PATH": f"{programs}:{os.environ['PATH']}",
        "ANTREA_LAB": lab.name,
        "KUBECONFIG": str(lab.kubeconfig),
        "POD_NAME": "",
    }

    def run(command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            shlex.split(command),
            cwd=Path(__file__).parent,
            env=environment,
            capture_output=True,
            text=True,
            timeout=stretched(240),
        )

    def require(command: str) -> bool:
        done = run(command)
        assert done.returncode == 0, done
        return True

    try:
        if scenario.lab_options:
            usage = run("antrea-lab up --help").stdout
            known = [each for each in (*scenario.lab_options, *options) if each.split()[0] in usage]
            require(f"antrea-lab up --nodes 1 {' '.join(known)}")
        for command in scenario.preparation:
            wait_until(partial(require, command), ignoring=AssertionError)
        yield run
    finally:
        if lab.directory.exists:
            ClusterSet(lab.name).down()
