"""Install stand-ins for Flannel and for Calico, made of the standard CNI plugins and the kernel's devices.

If the variable FLANNEL names a directory with the programs ``flanneld`` and ``flannel``, those run instead.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from string import Template

from tests.cluster.cluster import Cluster
from tests.cluster.migration.probes import PROGRAMS
from tests.deploy.image import NAME

MANIFESTS = Path(__file__).with_name("manifests")


def install_flannel(cluster: Cluster) -> None:
    network, real = str(cluster.plane.pods), os.environ.get("FLANNEL")
    stand_in = ["python3", "/programs/flanneld.py", network]
    command = ["/programs/flanneld", "--ip-masq", "--kube-subnet-mgr"] if real else stand_in
    _install(cluster, "flannel.yaml", programs=real or PROGRAMS, command=json.dumps(command), network=network)
    for node in cluster.nodes:  # as Docker does, so that Pod traffic depends on Flannel's rules
        node.machine.run("iptables", "-P", "FORWARD", "DROP")


def install_calico(cluster: Cluster) -> None:
    _install(
        cluster, "calico.yaml", prefix=str(cluster.plane.network).rpartition(".")[0], nodes=len(cluster.nodes)
    )


def manifest(name: str, **values: object) -> str:
    return Template((MANIFESTS / name).read_text()).safe_substitute(image=NAME, **values)


def _install(cluster: Cluster, name: str, **values: object) -> None:
    for node in cluster.nodes:
        node.machine.shell(
            "mkdir -p /opt/cni/bin; cd /usr/lib/cni; cp bridge ptp host-local loopback portmap /opt/cni/bin"
        )
    cluster.kubectl("apply", "-f", "-", input=manifest(name, **values))
    cluster.kubectl("wait", "--for=condition=Ready", "--timeout=300s", "nodes", "--all")
    cluster.plane.machine.wait_for_success(*cluster.plane.command("get", "serviceaccount/default"))
