"""Build the command line, environment and configuration of each lab process."""

from __future__ import annotations

import json
import os
import sys
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any

from agent.container import bundle, install_cni
from agent.container.install_cni_chaining import chain
from lab import agentsettings, gates
from lab.addressing import (
    API_PORT,
    CONTROL_ADDRESS,
    NodeAddresses,
    cluster_cidrs,
    controller_addresses,
    link_address,
    service_cidrs,
)
from lab.bootstrap import agent_kubeconfig, component_kubeconfig, write_node_kubeconfig
from lab.directory import LabDirectory, LabFacts, NodeDirectory, write_atomically
from lab.errors import LabError
from lab.nodes import netns, ovs
from lab.nodes.kubelet.config import KubeletConfig
from lab.supervisor import ipsec
from runtime import yamlwriting
from runtime.child import ProcessSpec

PROJECT = Path(__file__).resolve().parents[2]
CNI_PLUGIN = PROJECT / "agent" / "core" / "cni" / "plugin.py"  # its source
CNI_CONFIG = {
    "cniVersion": "1.0.0",
    "name": "antrea",
    "plugins": [{"type": "antrea", "ipam": {"type": "host-local"}}],
}
CONTROLLER = "antrea-controller"


def controller_name(replica: int) -> str:
    """Return a replica's process and Pod name: antrea-controller, antrea-controller-1 and so on."""
    return f"{CONTROLLER}-{replica}" if replica else CONTROLLER


def controller_pod(replica: int) -> dict[str, str]:
    return {
        "POD_NAME": controller_name(replica),
        "POD_NAMESPACE": "kube-system",
        "NODE_NAME": "control-plane",
    }


def script(name: str) -> str:
    """Return the path of a console script in the running interpreter's directory."""
    return str(Path(sys.executable).parent / name)


def with_virtualenv(spec: ProcessSpec, environment: Path) -> ProcessSpec:
    """Return the process spec, changed to run from another virtual environment.

    Raises LabError if that environment lacks the command.
    """
    return replace(spec, argv=(program_in(environment, Path(spec.argv[0]).name), *spec.argv[1:]))


def program_in(environment: Path, name: str) -> str:
    """Return the path of a virtual environment's command. Raises LabError if it is missing."""
    program = environment / "bin" / name
    if not os.access(program, os.X_OK):
        raise LabError(
            f"{program} is not executable: name a virtual environment with antrea-py in it, "
            "such as the .venv of another checkout"
        )
    return str(program)


def control_netns(directory: LabDirectory, facts: LabFacts) -> Path | None:
    return netns.path_of(directory.control_netns) if facts.with_nodes else None


def api(directory: LabDirectory, facts: LabFacts, listen_fd: int) -> ProcessSpec:
    argv = [
        sys.executable,
        "-m",
        "lab.api",
        "--state-dir",
        str(directory.api),
        "--listen-fd",
        str(listen_fd),
        "--cluster-cidr",
        "" if facts.node_ipam else ",".join(cluster_cidrs(facts.family, facts.cluster)),
        "--service-cidr",
        ",".join(service_cidrs(facts.family, facts.cluster)),
    ]
    if facts.load:
        argv += ["--load", facts.load]
    if facts.with_nodes:
        argv += ["--listen", f"{CONTROL_ADDRESS}:{API_PORT}"]
    if facts.clusterset:
        argv += ["--listen", f"{link_address(facts.cluster)}:{API_PORT}"]
    return ProcessSpec(
        "api",
        tuple(argv),
        directory.path / "api.log",
        netns=control_netns(directory, facts),
        pass_fds=(listen_fd,),
    )


def own_controller_settings(directory: LabDirectory, facts: LabFacts, replica: int = 0) -> dict[str, Any]:
    """Return the keys of antrea-controller.conf that the lab sets itself."""
    configuration = {
        "clientConnection": {"kubeconfig": str(component_kubeconfig(directory, "antrea-controller"))},
        "apiPort": facts.controller_port,
        "apiAddress": _controller_address(facts, replica),
        "runDir": str(directory.controller_of(replica)),
        "featureGates": gates.of_controller(facts),
    }
    if facts.clusterset:
        configuration["multicluster"] = {"enableStretchedNetworkPolicy": has_stretched_policies(facts)}
    if facts.node_ipam:
        configuration["nodeIPAM"] = {
            "enableNodeIPAM": True,
            "clusterCIDRs": list(cluster_cidrs(facts.family, facts.cluster)),
        }
    return configuration


def controller(directory: LabDirectory, facts: LabFacts, replica: int = 0) -> ProcessSpec:
    own = own_controller_settings(directory, facts, replica)
    configuration = agentsettings.merged(own, facts.controller_settings)
    directory.controller_of(replica).mkdir(exist_ok=True)
    path = directory.controller_of(replica) / "antrea-controller.conf"
    write_atomically(path, yamlwriting.dump(configuration))
    return ProcessSpec(
        controller_name(replica),
        (script("antrea-controller"), "--config", str(path)),
        directory.path / f"{controller_name(replica)}.log",
        env=controller_pod(replica),
        netns=control_netns(directory, facts),
    )


def has_stretched_policies(facts: LabFacts) -> bool:
    """Return whether policies can select Pods of other clusters. The default is yes in encap mode."""
    chosen = facts.agent_settings.get("multicluster") or {}
    return bool(chosen.get("enableStretchedNetworkPolicy", facts.traffic_mode == "encap"))


def controller_environment(directory: LabDirectory, facts: LabFacts, replica: int = 0) -> dict[str, str]:
    """Return the controller Pod's environment, which puts antctl in controller mode."""
    return {
        **controller_pod(replica),
        "KUBECONFIG": str(directory.inner_kubeconfig if facts.with_nodes else directory.kubeconfig),
        "ANTREA_RUN_DIR": str(directory.controller_of(replica)),
        "ANTREA_API_SERVER": f"https://{_controller_address(facts, replica)}:{facts.controller_port}",
    }


def _controller_address(facts: LabFacts, replica: int = 0) -> str:
    return controller_addresses(replica + 1)[replica] if facts.with_nodes else "127.0.0.1"


def open_vswitch(directory: LabDirectory, facts: LabFacts, node: NodeDirectory) -> list[ProcessSpec]:
    """Return the process specs of ovsdb-server and ovs-vswitchd, in that order."""
    namespace = netns.path_of(directory.node_netns(node.name))
    return [
        ProcessSpec(
            f"{node.name}/{name}",
            tuple(command),
            node.log / f"{name}.log",
            env=ovs.environment(node),
            netns=namespace,
        )
        for name, command in (
            ("ovsdb-server", ovs.database_command(node)),
            ("ovs-vswitchd", ovs.switch_command(node, facts.datapath)),
        )
    ]


def outside(directory: LabDirectory) -> ProcessSpec:
    return ProcessSpec(
        "outside",
        (sys.executable, "-S", "-m", "lab.nodes.outside"),
        directory.path / "outside.log",
        env={"PYTHONPATH": str(PROJECT)},
        netns=netns.path_of(directory.control_netns),
    )


def runtime(directory: LabDirectory, node: NodeDirectory) -> ProcessSpec:
    return ProcessSpec(
        f"{node.name}/runtime",
        # Skip site, because every Pod's responder inherits this process's imports.
        (sys.executable, "-S", "-m", "lab.nodes.runtime", str(node.runtime_socket)),
        node.log / "runtime.log",
        env={"PYTHONPATH": str(PROJECT)},
        netns=netns.path_of(directory.node_netns(node.name)),
    )


def kubelet(
    directory: LabDirectory, facts: LabFacts, node: NodeDirectory, addresses: NodeAddresses
) -> ProcessSpec:
    path = node.kubelet / "config.json"
    KubeletConfig(
        node=node.name,
        lab=directory.name,
        netns=directory.node_netns(node.name),
        kubeconfig=str(write_node_kubeconfig(directory, facts, node)),
        addresses=list(addresses.underlay),
        pod_cidrs=[] if facts.node_ipam else list(addresses.pod_cidrs),
        cni_command=list(installed_plugin(directory.path / "cni-bin")),
        cni_config=json.dumps(cni_configuration(facts, node, addresses)),
        cni_environment=cni_environment(node),
        cni_socket=str(cni_socket(node)),
        runtime_socket=str(node.runtime_socket),
        state=str(node.kubelet),
        journal=str(node.journal),
    ).write(path)
    return ProcessSpec(
        f"{node.name}/kubelet",
        (sys.executable, "-m", "lab.nodes.kubelet", str(path)),
        node.log / "kubelet.log",
        netns=netns.path_of(directory.node_netns(node.name)),
    )


@cache
def installed_plugin(directory: Path) -> tuple[str, ...]:
    """Install the CNI plugin once, as on a Node, and return the command that runs it. Raises LabError."""
    try:
        install_cni.install_plugin(directory)
    except (bundle.BundleError, OSError) as error:
        raise LabError(f"the CNI plugin cannot be installed in {directory}: {error}") from error
    if os.statvfs(directory).f_flag & os.ST_NOEXEC:  # as /run often is; the compiled program still runs
        return sys.executable, "-IS", str(directory / install_cni.BUNDLE / install_cni.PROGRAM)
    return (str(directory / install_cni.PLUGIN),)


def cni_configuration(facts: LabFacts, node: NodeDirectory, addresses: NodeAddresses) -> dict[str, Any]:
    """Return the node's CNI conflist.

    In networkPolicyOnly mode, ptp provides Pod networking and the lab's router has the Pod routes, as in a
    cloud.
    """
    if facts.traffic_mode != "networkPolicyOnly":
        return CNI_CONFIG
    ipam = {
        "type": "host-local",
        "dataDir": str(node.cni),
        "ranges": [[{"subnet": cidr}] for cidr in addresses.pod_cidrs],
        "routes": [{"dst": "::/0" if ":" in cidr else "0.0.0.0/0"} for cidr in addresses.pod_cidrs],
    }
    return chain({"cniVersion": "1.0.0", "name": "primary", "plugins": [{"type": "ptp", "ipam": ipam}]})


def cni_socket(node: NodeDirectory) -> Path:
    return node.run / "cni.sock"


def cni_environment(node: NodeDirectory) -> dict[str, str]:
    """Return the environment that points the CNI plugin at this node's agent socket."""
    return {"ANTREA_CNI_SOCKET": str(cni_socket(node))}


def agent(
    directory: LabDirectory, facts: LabFacts, node: NodeDirectory, addresses: NodeAddresses
) -> ProcessSpec:
    write_atomically(node.agent_config, yamlwriting.dump(agent_configuration(directory, facts, node)))
    return ProcessSpec(
        f"{node.name}/antrea-agent",
        # The agent logs to stderr; --log_dir is for the policy audit log.
        (script("antrea-agent"), "--config", str(node.agent_config), "--log_dir", str(node.log)),
        node.log / "antrea-agent.log",
        env={"NODE_NAME": node.name, "POD_NAME": f"antrea-agent-{node.name}", "POD_NAMESPACE": "kube-system"}
        | {"ANTREA_STATE_DIR": str(node.state)}
        | (ipsec.agent_environment(directory) if facts.encryption == "ipsec" else {}),
        netns=netns.path_of(directory.node_netns(node.name)),
    )


def nft_owner(directory: LabDirectory, node: NodeDirectory) -> ProcessSpec:
    # Another user may own the checkout.
    limited = ("setpriv", "--bounding-set", "-all,+net_admin,+dac_override")
    return ProcessSpec(
        f"{node.name}/antrea-nftables",
        (*limited, sys.executable, "-m", "agent.host.nft_owner", "--run-dir", str(node.run)),
        node.log / "antrea-nftables.log",
        netns=netns.path_of(directory.node_netns(node.name)),
    )


def suricata_runner(directory: LabDirectory, node: NodeDirectory) -> ProcessSpec:
    limited = ("setpriv", "--bounding-set", "-all,+net_admin,+net_raw,+setuid,+setgid,+dac_override,+kill")
    return ProcessSpec(
        f"{node.name}/antrea-suricata",
        (*limited, sys.executable, "-m", "agent.features.layer7.runner", "--run-dir", str(node.run)),
        node.log / "antrea-suricata.log",
        netns=netns.path_of(directory.node_netns(node.name)),
    )


def agent_configuration(directory: LabDirectory, facts: LabFacts, node: NodeDirectory) -> dict[str, Any]:
    own = own_settings(directory, facts, node)
    # Without kube-proxy, NodePortLocal is the only default path from outside to a Pod.
    preferred: dict[str, Any] = {"nodePortLocal": {"enable": True}}
    if facts.encryption == "ipsec" and facts.feature_gates.get("IPsecCertAuth"):
        preferred["ipsec"] = {"authenticationMode": "cert"}
    if facts.clusterset and facts.traffic_mode == "networkPolicyOnly":
        # Traceflow needs the range, and one --agent-config cannot give each cluster its own.
        preferred["podCIDRs"] = ",".join(cluster_cidrs(facts.family, facts.cluster))
    if facts.clusterset:
        preferred["multicluster"] = {
            "enableGateway": True,
            "enablePodToPodConnectivity": True,
            "enableStretchedNetworkPolicy": has_stretched_policies(facts),
        }
    return agentsettings.merged(own, agentsettings.merged(facts.agent_settings, preferred))


def own_settings(directory: LabDirectory, facts: LabFacts, node: NodeDirectory) -> dict[str, Any]:
    """Return the agent settings that the lab controls: its own options and paths."""
    kubeconfig = str(agent_kubeconfig(node))
    userspace = facts.datapath == "userspace"
    captures = {"directory": str(node.path / "captures")}
    return {
        "clientConnection": {"kubeconfig": kubeconfig},
        "ovsDatapathType": "netdev" if userspace else "system",
        "ovsRunDir": str(node.ovs),
        "trafficEncapMode": facts.traffic_mode,
        "trafficEncryptionMode": facts.encryption,
        "antreaProxy": {"proxyAll": True} if facts.proxy_all else {},
        "cniSocket": str(cni_socket(node)),
        "hostProcPathPrefix": "",
        # Else TCP and UDP leave pods with checksums that the userspace datapath does not complete.
        "disableTXChecksumOffload": userspace and "ovsAcceleration" not in facts.agent_settings,
        "apiPort": 10350,
        "nodeName": node.name,
        "runDir": str(node.run),
        "cniDataDir": str(node.cni),
        "antreaNamespace": "kube-system",
        "featureGates": gates.of_agents(facts),
        # Nodes share /tmp. Older agents do not know the key.
        **({"packetCapture": captures} if facts.feature_gates.get("PacketCapture") else {}),
    }


def node_environment(directory: LabDirectory, node: NodeDirectory) -> dict[str, str]:
    """Return the environment that points OVS tools and antctl (agent mode) at a node."""
    return {
        **ovs.environment(node),
        "NODE_NAME": node.name,
        "POD_NAME": f"antrea-agent-{node.name}",
        "POD_NAMESPACE": "kube-system",
        "KUBECONFIG": str(directory.inner_kubeconfig),
        "ANTREA_RUN_DIR": str(node.run),
    }
