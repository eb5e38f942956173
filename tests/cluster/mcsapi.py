"""The conformance suite of the Multi-Cluster Services API (sigs.k8s.io/mcs-api), unchanged.

python -m tests.cluster.mcsapi [FOCUS]        all cases, or those whose names match
"""

from __future__ import annotations

import argparse
import json
import signal
import sys
from datetime import datetime
from pathlib import Path

from runtime import version
from tests.cluster import images, prepare, programs, suite
from tests.cluster.cluster import Cluster
from tests.cluster.clusterset import ClusterSet, join, linked
from tests.cluster.machine import MachineError
from tests.kubernetes import binaries

# One image, made from Debian's packages, contains CoreDNS and the tools of both images that the suite names.
IMAGE = "registry.example/mcs-tools:1"
SUITE_IMAGES = ("docker.io/alpine/socat:1.7.4.4", "docker.io/nicolaka/netshoot:v0.15")
TIMEOUT = 3600


def tools_image() -> Path:
    """Return the archive of IMAGE, and build it if it is missing."""
    return images.build({IMAGE: {}}, {"coredns": programs.MCS_COREDNS}, [*images.TOOLS, "socat"])


def load_images(cluster: Cluster) -> None:
    for node in cluster.nodes:
        node.machine.run("ctr", "-n", "k8s.io", "images", "import", tools_image(), timeout=600)
        node.machine.run("ctr", "-n", "k8s.io", "images", "tag", IMAGE, *SUITE_IMAGES)


def serve_clusterset_zone(cluster: Cluster) -> None:
    """Upgrade CoreDNS, and configure it for clusterset.local."""
    rule = {
        "apiGroups": ["multicluster.x-k8s.io"],
        "resources": ["serviceimports"],
        "verbs": ["list", "watch"],
    }
    patch = [{"op": "add", "path": "/rules/-", "value": rule}]
    cluster.kubectl("patch", "clusterrole", "system:coredns", "--type=json", "-p", json.dumps(patch))
    system = "--namespace=kube-system"
    corefile = cluster.kubectl(system, "get", "configmap/coredns", "-o", "jsonpath={.data.Corefile}")
    corefile = corefile.replace("ip6.arpa {", "ip6.arpa clusterset.local {\nmulticluster clusterset.local")
    cluster.kubectl(system, "patch", "configmap/coredns", "-p", json.dumps({"data": {"Corefile": corefile}}))
    cluster.kubectl(system, "set", "image", "deployment/coredns", f"coredns={IMAGE}")
    cluster.kubectl(system, "rollout", "status", "--timeout=300s", "deployment/coredns")


def run(clusterset: ClusterSet, focus: str, reports: Path) -> list[suite.Case]:
    """Run the suite, which writes report.yaml and report.html into ``reports``. Raises SuiteError."""
    reports.mkdir(parents=True, exist_ok=True)
    junit = reports / "junit.xml"
    clusterset.leader.plane.machine.run(
        "sh", "-c", 'cd "$0" && exec "$@" >log.txt 2>&1', reports, programs.require(programs.MCS_SUITE),
        f"-kubeconfig={clusterset.kubeconfig}", f"-contexts={','.join(clusterset.members)}",
        "-project=antrea-py", f"-version={version.FULL}", f"-ginkgo.focus={focus}",
        f"-ginkgo.junit-report={junit}", "-ginkgo.v", "-ginkgo.no-color", check=False, timeout=TIMEOUT,
    )  # fmt: skip
    cases = list(suite.read(junit)) if junit.exists() else []
    if not cases:
        output = (reports / "log.txt").read_text(errors="replace")[-1500:]
        raise suite.SuiteError(f"no case matches {focus!r}, or the suite did not start: {output}")
    return cases


def save_logs(clusterset: ClusterSet, reports: Path) -> None:
    """Copy the logs of the system Pods, which are deleted with the clusters."""
    for name, cluster in clusterset.members.items():
        for log in cluster.directory.glob("node-*/disk/var/log/pods/*/*/*.log"):
            namespace, pod, _ = log.parts[-3].split("_")
            if namespace in ("kube-system", "antrea-multicluster"):
                (reports / f"{name}-{pod}-{log.parent.name}-{log.name}").write_bytes(log.read_bytes())


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.cluster.mcsapi")
    parser.add_argument("focus", nargs="?", default="", help="a regular expression for the names of cases")
    focus = parser.parse_args().focus
    if (reason := prepare.why_not()) is not None:
        sys.exit(reason)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the clusters are removed
    reports = programs.directory().parent / "reports" / f"mcsapi-{datetime.now():%Y-%m-%d-%H%M%S}"
    reports.mkdir(parents=True)
    print(f"the logs and reports will be in {reports}", file=sys.stderr)
    try:
        programs.require(programs.MCS_SUITE)
        tools_image()
        with linked() as clusterset:
            try:
                join(clusterset)
                for cluster in clusterset.members.values():
                    load_images(cluster)
                    serve_clusterset_zone(cluster)
                cases = run(clusterset, focus, reports)
            finally:
                save_logs(clusterset, reports)
    except (binaries.Unavailable, MachineError, suite.SuiteError) as problem:
        sys.exit(str(problem))
    for case in cases:
        print(f"{case.state:8}{case.seconds:5.0f} s  {case.title.strip()}")
    passed = sum(case.state == "passed" for case in cases)
    print(f"{passed} of {len(cases)} passed")
    sys.exit(passed != len(cases))


if __name__ == "__main__":
    main()
