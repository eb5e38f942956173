"""Probe every kind of path to the Pods of manifests/web.yaml."""

from __future__ import annotations

from tests.cluster.machine import MachineError
from tests.support.waiting import wait_until
from tests.vm import disks
from tests.vm.cluster import OUTSIDE, GuestCluster

# Arguments: busybox, then destinations. A denied connection runs into the timeout.
PROBE = """busybox=$1; shift
for to; do
    get="$busybox timeout 10 $busybox wget -Y off -qO- http://$to/cgi-bin/who"
    echo "$to $($get 2>/dev/null || echo closed)" &
done; wait"""
IN_POD = ("/bin/busybox", "sh", "-c", PROBE, "sh", "/bin/busybox")


def wrong_answers(cluster: GuestCluster) -> list[str]:
    """Describe each path on which the wrong server answers, or sees the wrong source address."""
    listed = cluster.kubectl(
        "get", "pods", "-o", "jsonpath={range .items[*]}{.metadata.name}={.status.podIP} {end}"
    )
    ip = dict(each.split("=") for each in listed.split())
    first = cluster.nodes[0]
    internal = {to: f"web-{n} saw " for n in (1, 2) for to in (ip[f"web-{n}"], f"10.96.0.2{n}")}
    external = {f"{node.address}:3000{n}": f"web-{n} saw " for node in cluster.nodes for n in (1, 2)}
    external |= {f"{node.address}:8000": f"web-{node.number} saw " for node in cluster.nodes}
    wrong = []

    def check(source: str, expected: dict[str, str], output: str) -> None:
        answers = dict(line.split(" ", 1) for line in output.splitlines())
        for to, start in expected.items():
            if not f"{answers.get(to)}\n".startswith(start):
                wrong.append(f"{source} to {to}: {answers.get(to)}, expected {start.strip()}")

    def check_from(node) -> None:
        pod, other = f"web-{node.number}", f"web-{3 - node.number}"
        unchanged = (ip[other], f"10.96.0.2{3 - node.number}", f"{other}.default.svc.cluster.local")
        expected = internal | external | dict.fromkeys(unchanged, f"{other} saw {ip[pod]}\n")
        expected[OUTSIDE] = f"outside saw {node.address}\n"
        expected[ip["guarded"]] = f"guarded saw {ip[pod]}\n" if node is first else "closed"
        check(pod, expected, cluster.kubectl("exec", pod, "--", *IN_POD, *expected))
        check(node.name, internal | external, node.shell(PROBE, "busybox", *internal, *external))

    cluster.on_each(check_from)
    busybox = disks.root("trixie") / "usr/bin/busybox"
    check("the router", external, cluster.plane.machine.shell(PROBE, str(busybox), *external))
    return sorted(wrong)


def wait_until_right(cluster: GuestCluster, timeout: float = 180) -> None:
    __tracebackhide__ = True
    wait_until(lambda: wrong_answers(cluster), equals=[], timeout=timeout, interval=3, ignoring=MachineError)
