"""Run the command of each outside suite in the tier's cluster, and leave the cluster unchanged.

Kubernetes' suite is the real one. The others take minutes to build or are not distributed, so a script stands
in for each. It reports one passed case if it can use the cluster with the arguments that it was given.
"""

from __future__ import annotations

import json
import signal
import sys
from contextlib import nullcontext
from unittest.mock import create_autospec

import pytest

from benchmarks import common
from benchmarks.scale import requests
from tests.cluster import __main__ as conformance
from tests.cluster import clusterset, images, installation, mcsapi, policyapi, prepare, programs
from tests.cluster.antrea import __main__ as antrea
from tests.cluster.antrea import bed, standins
from tests.cluster.cluster import Cluster
from tests.kubernetes import binaries
from tests.support.release import CHECKOUT

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800)]

WRITE_VERBS = {"annotate", "apply", "create", "delete", "label", "patch", "scale", "set", "taint"}
ANTREA_SUITE = r"""
if [ -n "$(flag test.list)" ]; then echo TestBasic; exit; fi
node=$(docker ps)
docker exec -w /root "$node" kubectl cluster-info dump '|' grep cidr | grep -F cluster-cidr=10.10.0.0/16
docker exec -w /root "$node" kubectl get -f antrea.yml
kubectl --kubeconfig "$(flag kind.kubeconfig)" create --dry-run=client -f flow-aggregator.yml
printf '\026--- PASS: TestBasic (0.00s)\n'
"""
POLICY_SUITE = """
kubectl get crd/clusternetworkpolicies.policy.networking.k8s.io
echo '--- PASS: TestConformance/Example (0.00s)'
"""
MCS_SUITE = """
kubectl --kubeconfig "$(flag kubeconfig)" --context "$(flag contexts)" get nodes
echo '<testcase name="[It] Example" status="passed"/>' >"$(flag ginkgo.junit-report)"
"""


class DryRunCluster(Cluster):
    """kube-apiserver validates writes but does not store them, and antctl only parses its arguments."""

    def kubectl(self, *arguments, **options):
        dry_run = ["--dry-run=server"] if WRITE_VERBS.intersection(arguments) else []
        return super().kubectl(*arguments, *dry_run, **options)

    def antctl(self, *arguments, **options):
        return super().antctl(*arguments, "--help", **options)


@pytest.fixture
def stub(monkeypatch):
    """Return a function that replaces a function's result. Calls must still match its signature."""

    def replace(owner, name, result):
        monkeypatch.setattr(owner, name, create_autospec(getattr(owner, name), return_value=result))

    return replace


@pytest.fixture
def pause_image(cluster):
    return images.archives()[0]


@pytest.fixture
def program_directory(pause_image, stub, tmp_path):
    """Use a temporary cache with the built programs, to keep stand-ins and reports out of the real one."""
    directory = tmp_path / "cache/bin"
    directory.mkdir(parents=True)
    for program in programs.directory().glob("bin/[!.]*"):
        (directory / program.name).symlink_to(program)
    stub(programs, "directory", directory.parent)
    return directory


@pytest.fixture
def run_main(program_directory, monkeypatch, capsys):
    """Return a function that runs a command, checks its exit status and returns its output."""

    def run(module, *arguments):
        monkeypatch.setattr(sys, "argv", [module.__name__, *map(str, arguments)])
        status = None
        try:
            module.main()
        except SystemExit as exit_:
            status = exit_.code
        output = capsys.readouterr().out
        assert not status, output
        return output

    handler = signal.getsignal(signal.SIGTERM)
    yield run
    signal.signal(signal.SIGTERM, handler)


def write_suite(path, script):
    """Write a shell script, in which ``flag NAME`` prints the value of the argument -NAME=VALUE."""
    path.unlink(missing_ok=True)  # it may be a link to the real suite
    path.write_text(f"""#!/bin/sh -eu
PATH="$PATH:{binaries.require("kubectl").parent}"
arguments=$(printf '%s\\n' "$@")
flag() {{ echo "$arguments" | sed -n "s/^-$1=//p"; }}
{script}""")
    path.chmod(0o755)
    return path


def test_kubernetes_runner_with_one_case_reports_it_as_passed(cluster, stub, run_main):
    stub(prepare, "prepare", None)  # the tier has called it
    stub(conformance, "running", nullcontext(cluster))
    output = run_main(conformance, "Services should find a service from listing all namespaces")
    assert "Services: 1 passed" in output


def test_antrea_runner_with_one_test_reports_it_as_passed(cluster, stub, run_main, tmp_path):
    stub(bed, "bare", nullcontext(DryRunCluster(**vars(cluster) | {"directory": tmp_path})))
    stub(installation, "install", None)  # the tier has installed antrea-py
    stub(standins, "archives", [])
    stub(bed, "_replace_shim", None)
    stub(cluster.nodes[0].machine, "spawn", None)  # the server on port 6443 would outlive the test
    suite = write_suite(tmp_path / "e2e.test", ANTREA_SUITE)
    assert "| Basic | 1 | 0 | 0 |" in run_main(antrea, "--upstream", suite, tmp_path / "results")


def test_policyapi_runner_with_one_case_reports_it_as_passed(
    cluster, stub, run_main, program_directory, pause_image, tmp_path
):
    definition = tmp_path / policyapi.DEFINITION
    definition.parent.mkdir(parents=True)
    definition.symlink_to(CHECKOUT / "tests/data/network-policy-api/v0.2.0.yaml")
    stub(binaries, "go_run", str(tmp_path))  # the directory of the suite's module
    stub(images, "of_policy_suite", pause_image)
    stub(policyapi, "running", nullcontext(cluster))
    write_suite(program_directory / programs.POLICY_SUITE, POLICY_SUITE)
    try:
        assert "Example\n1 of 1 passed" in run_main(policyapi, "Example")
    finally:
        cluster.kubectl("delete", "--ignore-not-found", "-f", definition)


def test_mcsapi_runner_with_one_case_reports_it_as_passed(
    cluster, stub, run_main, program_directory, pause_image, tmp_path
):
    members = clusterset.ClusterSet({"cluster-1": DryRunCluster(**vars(cluster))}, tmp_path / "kubeconfig")
    clusterset._write_kubeconfig(members)
    stub(mcsapi, "linked", nullcontext(members))
    stub(mcsapi, "tools_image", pause_image)
    stub(mcsapi, "load_images", None)
    write_suite(program_directory / programs.MCS_SUITE, MCS_SUITE)
    assert "Example\n1 of 1 passed" in run_main(mcsapi, "Example")
    assert list(tmp_path.glob("reports/mcsapi-*/cluster-1-antrea-agent-*"))


def test_request_benchmark_counts_the_agents_requests(cluster, stub, run_main, tmp_path):
    stub(requests, "running", nullcontext(cluster))
    stub(common, "is_smoke_run", True)
    result = tmp_path / "rows.json"
    run_main(requests, "--only=default", "--seconds=0.1", "--pods=1", f"--json={result}")
    total, *rows = json.loads(result.read_text())
    assert total["start"] > total["watches"] > 0
    assert {row["watches"] for row in rows} == {None, 1}
