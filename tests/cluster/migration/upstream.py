"""Install a stand-in for Antrea v2.7.0 in a test cluster, and describe the state of a Node.

The agent is always the stand-in in upstream_agent/. The environment variable UPSTREAM_ANTREA can name a
directory with upstream's own files, each of which replaces another stand-in:

    antrea.yml          instead of the objects of upstream_objects.py
    antrea-controller   instead of our controller under upstream's name; it must be linked statically
    antrea-cni          instead of our plugin as a single file
"""

from __future__ import annotations

import json
import os
import re
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from agent.core.cni import plugin
from tests.cluster import installation
from tests.cluster.cluster import Cluster
from tests.cluster.migration import upstream_objects
from tests.cluster.migration.upstream_objects import Object
from tests.cluster.node import Node
from tests.deploy import image
from tests.kubernetes import clients

IMAGES = {
    "DaemonSet": "antrea/antrea-agent-ubuntu:v2.7.0",
    "Deployment": "antrea/antrea-controller-ubuntu:v2.7.0",
}
# Upstream's agent keeps its policies in these, and the stand-in does not.
UPSTREAM_POLICY_FILES = re.compile(r"networkpolicy(/(network-policies|address-groups|applied-to-groups).*)?")
VOLUME = "stand-in"  # the only volume that upstream's Pods do not have


def install(cluster: Cluster, *, gates: Mapping[str, bool] = {}, agent: Mapping[str, Any] = {}) -> None:
    """Install it with CoreDNS in a cluster from ``bare(kube_proxy=True)``, and wait until all is ready.

    ``gates`` go into both configuration files, and ``agent`` is merged into the agent's. The stand-in agent
    ignores them all, except the gate AntreaIPAM.
    """
    supplied = _supplied()
    print("cluster: upstream's own files:", ", ".join(supplied) or "none", file=sys.stderr, flush=True)
    files = _copy_programs(cluster.directory / VOLUME, supplied)
    manifest = supplied.get("antrea.yml")
    objects = upstream_objects.load(manifest) if manifest else upstream_objects.build()
    if "antrea-controller" not in supplied:
        objects[:0] = upstream_objects.stand_in_controller_access()
    for each in objects:
        if each["kind"] in IMAGES:
            _use_programs(each, files)
        elif each["kind"] == "ConfigMap":
            _configure(each["data"], gates, agent)
    tags = [f"docker.io/{name}" for name in IMAGES.values()]
    for node in cluster.nodes:
        node.machine.run("ctr", "-n", "k8s.io", "images", "tag", image.NAME, *tags)
    cluster.kubectl("apply", "-f", "-", input="\n".join(map(json.dumps, objects)))
    installation.start_dns(cluster.plane, cluster.nodes)
    for workload in ("deployment/antrea-controller", "daemonset/antrea-agent", "deployment/coredns"):
        cluster.kubectl("-n", "kube-system", "rollout", "status", "--timeout=300s", workload)
    cluster.kubectl("wait", "--for=condition=Ready", "--timeout=300s", "nodes", "--all")


def _supplied() -> dict[str, Path]:
    if not (directory := os.environ.get("UPSTREAM_ANTREA")):
        return {}
    names = ("antrea.yml", "antrea-controller", "antrea-cni")
    if found := {name: path for name in names if (path := Path(directory, name)).exists()}:
        return found
    raise FileNotFoundError(f"UPSTREAM_ANTREA names {directory}, which has none of {', '.join(names)}")


def _copy_programs(target: Path, supplied: Mapping[str, Path]) -> Path:
    """Fill the directory that the Pods mount, and return it."""
    source = Path(__file__).with_name("upstream_agent")
    shutil.copytree(source, target / source.name, ignore=shutil.ignore_patterns("bin", "__pycache__"))
    programs = shutil.copytree(source / "bin", target / "bin")
    shutil.copy(image.ROOT / "tests/data/flows/01-pods.node1.flows", target / "recorded.flows")
    shutil.copy(clients.build("member"), programs)
    plugin.install(str(programs), name="antrea-cni")
    for name in supplied.keys() - {"antrea.yml"}:
        shutil.copy(supplied[name], programs)
    return target


def _use_programs(workload: Object, files: Path) -> None:
    """Mount each container's command over the one in our image, so that the commands stay upstream's."""
    pod = workload["spec"]["template"]["spec"]
    pod["volumes"].append({"name": VOLUME, "hostPath": {"path": str(files), "type": "Directory"}})
    for container in (*pod.get("initContainers", ()), *pod["containers"]):
        (command,) = container["command"]
        container["image"] = IMAGES[workload["kind"]]
        container["volumeMounts"] += [
            {"name": VOLUME, "mountPath": "/opt/stand-in"},
            {"name": VOLUME, "mountPath": f"/usr/local/bin/{command}", "subPath": f"bin/{command}"},
        ]
        if command == "start_ovs":
            container["securityContext"] = {"privileged": True}  # the userspace datapath needs /dev/net/tun


def _configure(data: dict[str, str], gates: Mapping[str, bool], agent: Mapping[str, Any]) -> None:
    common = {"featureGates": dict(gates)} if gates else {}
    for name, changes in (("antrea-agent.conf", {**common, **agent}), ("antrea-controller.conf", common)):
        if changes:  # otherwise the file keeps its comments
            data[name] = yaml.safe_dump(_merged(yaml.safe_load(data[name]), changes))
    data["antrea-agent.conf"] += "\novsDatapathType: netdev\n"


def _merged(old: Any, new: Any) -> Any:
    if isinstance(old, dict) and isinstance(new, dict):
        return old | {key: _merged(old.get(key), value) for key, value in new.items()}
    return new


LIST_CNI_FILES = """
find /etc/cni/net.d /opt/cni/bin -mindepth 1 -maxdepth 1 -type f -exec sha256sum {} + -o -printf 'other %p\\n'
"""
LIST_IPSETS = """
import json, pyroute2.wiset as wiset
print(json.dumps({name: sorted(each.content) for name, each in wiset.load_all_ipsets(content=True).items()}))
"""


def state(node: Node) -> dict[str, Any]:
    """Describe a Node's IPv4 host state, without counters, MACs, process IDs or kube-proxy's rules.

    Restarting the agent's Pod does not change the result. Pods and Egress IPs are part of it.
    """

    def ip(*arguments: str) -> list[dict[str, Any]]:
        return json.loads(node.machine.run("ip", "-json", *arguments).stdout)

    def lines(script: str) -> list[str]:
        return [" ".join(line.split()) for line in node.machine.shell(script).splitlines()]

    digests = lines(LIST_CNI_FILES)
    return {
        "links": {
            link["ifname"]: {
                "kind": link.get("linkinfo", {}).get("info_kind"),
                "up": "UP" in link["flags"],
                **{key: link.get(key) for key in ("mtu", "master", "group")},
            }
            for link in ip("-details", "link")
        },
        "addresses": sorted(
            f"{link['ifname']} {each['local']}/{each['prefixlen']}{' expires' if 'dynamic' in each else ''}"
            for link in ip("-4", "address")
            for each in link["addr_info"]
        ),
        "routes": sorted(
            line for line in lines("ip -4 -d route show table all") if "table local" not in line
        ),
        "rules": lines("ip -4 rule"),
        "iptables": {
            program: _without_kube_proxy(lines(f"{program}-save"))
            for program in ("iptables-nft", "iptables-legacy", "ip6tables-nft", "ip6tables-legacy")
        },
        "ipsets": json.loads(node.machine.run(sys.executable, "-c", LIST_IPSETS).stdout),
        "nftables": sorted(line.removeprefix("table ") for line in lines("nft list tables")),
        "ovsdb": _ovsdb(node),
        "run files": sorted(
            re.sub(r"\.\d+\.ctl$", ".PID.ctl", line)
            for line in lines("find /var/run/antrea -mindepth 1 -printf '%P\\n'")
            if not UPSTREAM_POLICY_FILES.fullmatch(line)
        ),
        "cni files": {path: digest[:12] for digest, path in map(str.split, digests)},
    }


def _without_kube_proxy(saved: list[str]) -> list[str]:
    """Return the chains and rules in the output of iptables-save, each with the name of its table."""
    found, table = [], ""
    for line in saved:
        if line.startswith("*"):
            table = line[1:]
        elif line.startswith((":", "-A")) and "KUBE-" not in line and " ACCEPT [" not in line:
            found.append(f"{table} {re.sub(r' .[0-9]+:[0-9]+.$', '', line)}")
    return sorted(found, key=lambda line: line.partition(" ")[0])  # the order within a table matters


def _ovsdb(node: Node) -> dict[str, Any]:
    def decoded(value: Any) -> Any:
        match value:
            case ["map", pairs]:
                return dict(pairs)
            case ["set", members]:
                return [decoded(member) for member in members]
            case ["uuid", uuid]:
                return uuid
        return value

    def rows(table: str) -> list[dict[str, Any]]:
        database = "--db=unix:/var/run/antrea/openvswitch/db.sock"
        found = json.loads(node.machine.run("ovs-vsctl", database, "--format=json", "list", table).stdout)
        return [dict(zip(found["headings"], map(decoded, row), strict=True)) for row in found["data"]]

    def described(row: dict[str, Any], *columns: str) -> dict[str, Any]:
        return {"external_ids": sorted(row["external_ids"]), **{name: row[name] for name in columns}}

    interfaces = {row["name"]: described(row, "type", "options") for row in rows("Interface")}
    ports = rows("Port")
    return {
        **described(rows("Open_vSwitch")[0], "other_config"),
        "bridges": {
            bridge["name"]: {
                **described(bridge, "datapath_type", "fail_mode", "protocols", "other_config"),
                "ports": {
                    port["name"]: described(port, "tag") | {"interface": interfaces[port["name"]]}
                    for port in ports
                    if port["_uuid"] in bridge["ports"]
                },
            }
            for bridge in rows("Bridge")
        },
    }
