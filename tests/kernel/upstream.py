"""Put a lab's Node into the state in which upstream Antrea's agent keeps it, from the recordings."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from lab.handle import Lab
from lab.inventory import LabPod
from tests.agent.upstream.state import (
    DATA,
    NODE_POLICY,
    RECORDED_IPTABLES,
    restore_command,
    write_newer_schema,
)
from tests.support.ovs import SCHEMA
from tests.support.waiting import wait_until

PORT = 9000  # replaces port 80, on which the lab's Pods already listen
EGRESS_IP = "172.31.0.100"
OFCTL = "ovs-ofctl -OOpenFlow15"
# The recorded addresses of the Pods.
PODS = {"web-0": "10.77.1.3", "cli-0": "10.77.1.4", "cli-1": "10.77.2.2", "oth-1": "10.77.2.3"}


class Node:
    """The first Node of a lab. ``host`` has the layout of a Pod's /host."""

    def __init__(self, lab: Lab, directory: Path) -> None:
        self.lab, self.name = lab, lab.directory.nodes()[0]
        self.paths = lab.directory.node(self.name)
        self.netns = str(lab.node_netns(self.name))
        self.host, self._directory = directory / "host", directory
        self.newer_schema = str(write_newer_schema(directory / "newer.ovsschema"))
        self._ovs: subprocess.Popen[bytes] | None = None
        (self.host / "var/run").mkdir(parents=True)
        (self.host / "var/run/antrea").symlink_to(self.paths.run)
        (self.paths.run / "openvswitch").symlink_to(self.paths.ovs)

    def shell(self, script: str) -> str:
        done = self.lab.run_on_node(self.name, ["sh", "-ec", script], timeout=300, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def start_ovs(self, schema: str = SCHEMA) -> None:
        options = [f"--run-dir={self.paths.ovs}", f"--log-dir={self._directory}", f"--schema={schema}"]
        program = [sys.executable, "-m", "agent.container.start_ovs", *options]
        self._ovs = subprocess.Popen(["nsenter", f"--net={self.netns}", "--", *program])
        wait_until(lambda: self.shell(f"{OFCTL} show br-int"), ignoring=AssertionError, timeout=120)

    def stop_ovs(self) -> None:
        if self._ovs is not None:
            self._ovs.terminate()
            self._ovs.wait()

    def erase_agent(self) -> None:
        """Stop the lab's agent and OVS, and leave only what upstream's agent would have created too."""
        self.lab.stop_process(f"{self.name}/antrea-agent")
        self.shell("""
            ovs-vsctl list-ports br-int | xargs -I % ovs-vsctl remove Port % external_ids pod-uid
            nft flush ruleset
            ip route flush proto 98; ip route flush proto 97
            ip -brief link show group 24942 | cut -d@ -f1 | xargs -I % ip link set % group 0""")
        for process in ("ovs-vswitchd", "ovsdb-server"):
            self.lab.stop_process(f"{self.name}/{process}")
        for path in self.paths.run.iterdir():
            if not path.is_symlink():
                shutil.rmtree(path) if path.is_dir() else path.unlink()

    def install_upstream(self, pods: Mapping[str, LabPod], service_ip: str) -> None:
        """Do what upstream's agent does at its start. web-0 has a Service, a policy and an Egress."""
        recorded = DATA / "flows"
        service, policy = (
            (recorded / f"{name}.node1.flows").read_text().splitlines()
            for name in ("12-service-clusterip", "02-knp-ingress-label-port")
        )
        egress = (recorded / "16-egress-pool.node2.flows").read_text().replace("cli-1-e740db", "web-0-6156c2")
        marking = [flow for flow in egress.splitlines() if "table=EgressMark" in flow and "in_port" in flow]
        flows = "\n".join(service + [flow for flow in policy if "table=Ingress" in flow] + marking)
        for number, table in enumerate(dict.fromkeys(re.findall(r" table=(\w+)", flows))):
            flows = re.sub(rf"(table[=:]|resubmit\(,){table}\b", rf"\g<1>{number}", flows)
        flows = flows.replace("reason=no_match,", "")
        groups = (recorded / "12-service-clusterip.node1.groups").read_text()
        names = self._translation(pods) | {"10.96.7.7": service_ip}
        pattern = re.compile("|".join(map(re.escape, names)))
        for name, text in (("flows", flows), ("groups", groups)):
            (self._directory / name).write_text(pattern.sub(lambda found: names[found[0]], text))
        ipsets = (DATA / "upstream-host/ipset").read_text().replace("10.77.", "10.10.")
        rules = RECORDED_IPTABLES.replace("10.77.2.", "10.10.1.").replace("192.0.2.", "172.31.0.")
        self.shell(f"""
            ipset restore -exist <<END\n{ipsets}END
            {restore_command("iptables-nft", rules + NODE_POLICY)}
            ip link show antrea-egress0 || ip link add antrea-egress0 type dummy
            ip address replace {EGRESS_IP}/32 dev antrea-egress0
            ip route replace 10.10.2.0/24 via 10.10.2.1 dev antrea-gw0 onlink
            for id in 256 257 258; do {OFCTL} add-meter br-int meter=$id,pktps,bands=type=drop,rate=5000; done
            {OFCTL} add-groups br-int {self._directory}/groups
            {OFCTL} --bundle add-flows br-int {self._directory}/flows
            ovs-vsctl remove Open_vSwitch . other_config flow-restore-wait""")

    def _translation(self, pods: Mapping[str, LabPod]) -> dict[str, str]:
        """Return the lab's value for each recorded address and port."""
        names = {recorded: pods[name].ips[0] for name, recorded in PODS.items()}
        for recorded, actual in list(names.items()):
            names[_hex(recorded)] = _hex(actual)
        for name, port, mac, number in (
            ("web-0", "web-0-6156c2", "d2:01:93:35:44:9c", 1),
            ("cli-0", "cli-0-1f0500", "de:8d:b7:f9:ef:f1", 2),
        ):
            names[port] = self.shell(
                f"ovs-vsctl --bare --columns=name find Port external_ids:pod-name={name}"
            ).strip()
            names[mac] = self._get("Port", names[port], "external_ids:attached-mac")
            ofport = self._get("Interface", names[port], "ofport")
            names[f"set_field:{number:#x}->reg1"] = f"set_field:{ofport}->reg1"
            names[f"reg1={number:#x} "] = f"reg1={ofport} "
        names["82:75:0d:08:31:00"] = self._get("Interface", "antrea-gw0", "mac")
        return names | {
            "10.77.": "10.10.",
            "192.0.2.": "172.31.0.",
            "tp_dst=80": f"tp_dst={PORT}",
            ":80)": f":{PORT})",
            "0x20050/": f"{0x20000 + PORT:#x}/",
            "0x50/0xffff": f"{PORT:#x}/0xffff",
        }

    def _get(self, table: str, row: str, column: str) -> str:
        return self.shell(f"ovs-vsctl get {table} {row} {column}").strip('"\n')


def _hex(address: str) -> str:
    return hex(int.from_bytes(bytes(map(int, address.split(".")))))
