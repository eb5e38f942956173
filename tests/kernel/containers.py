"""The Pod of antrea-agent as an overlay renders it, in the place of the daemons of a lab's node.

The guest has no control groups, and so no container runtime. Each container gets here what one would give
it: the image's files, namespaces of its own but for the node's network, and the command, environment, mounts
and capabilities of its specification. The node's /run is mounted noexec, as systemd has it.
"""

from __future__ import annotations

import base64
import re
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml

from lab.addressing import API_PORT, CONTROL_ADDRESS
from lab.supervisor import ipsec
from tests.deploy import image
from tests.kernel.encrypted import PATIENCE, Cluster
from tests.kubernetes import binaries

TOKEN = {"name": "token", "mountPath": "/var/run/secrets/kubernetes.io/serviceaccount", "readOnly": True}

Document = dict[str, Any]


class Pod:
    def __init__(self, cluster: Cluster, node: str, overlay: str, directory: Path) -> None:
        self._lab, self._node, self._directory = cluster.lab, node, directory
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        words = [binaries.require("kubectl"), "kustomize", image.ROOT / "deploy/overlays" / overlay]
        texts = subprocess.check_output(words, text=True).split("\n---\n")
        config, workload = (
            next(yaml.safe_load(text) for text in texts if f"\nkind: {kind}\n" in text)
            for kind in ("ConfigMap", "DaemonSet")
        )
        self._spec = workload["spec"]["template"]["spec"]
        files = self._lab.directory.node(node)
        access = yaml.safe_load(ipsec.agent_kubeconfig(files).read_text())
        authority = base64.b64decode(access["clusters"][0]["cluster"]["certificate-authority-data"])
        token = {"token": access["users"][0]["user"]["token"], "ca.crt": authority.decode()}
        for volume, data in (("antrea-config", config["data"]), ("token", token)):
            (directory / volume).mkdir()
            for name, text in data.items():
                (directory / volume / name).write_text(text)
        shutil.copytree(files.cni, files.run / "cni/networks", dirs_exist_ok=True)
        (directory / "xtables-lock").touch()
        self._sources = {
            "host-var-run-antrea": files.run,
            "host-var-run-antrea/openvswitch": files.ovs,
            "host-proc": Path("/proc"),
            "host-var-run-netns": Path("/run/netns"),
        }

    def start(self) -> None:
        for container in self._spec["initContainers"]:
            assert self._spawn(container).wait(PATIENCE) == 0
        self._running = {each["name"]: self._spawn(each) for each in self._spec["containers"]}

    def end(self) -> None:
        for process in self._running.values():
            process.kill()
            process.wait()
        for log in self._directory.glob("*.log"):
            print(f"--- container {log.stem}\n{log.read_text()[-5000:]}")

    def log(self, container: str) -> str:
        assert [name for name, process in self._running.items() if process.poll() is not None] == []
        return (self._directory / f"{container}.log").read_text()

    def probe(self) -> None:
        """The liveness probes that are commands. Raises CalledProcessError."""
        for container in self._spec["containers"]:
            if probe := container["livenessProbe"].get("exec"):
                pid = self._running[container["name"]].pid
                enter = ["nsenter", f"-t{pid}", "--mount", "--net", f"--pid=/proc/{pid}/ns/pid_for_children"]
                subprocess.run([*enter, *self._inside(container, probe["command"])], check=True)

    def _spawn(self, container: Document) -> subprocess.Popen[bytes]:
        place = self._directory / container["name"]
        for name in ("upper", "work", "root"):
            (place / name).mkdir(parents=True)
        lines = [
            f"mount -t overlay -o lowerdir={image.UNPACKED},upperdir=upper,workdir=work image root",
            "cd root; mount -t proc proc proc; mount -t sysfs sys sys; mount --rbind /dev dev",
        ]
        if not container["securityContext"].get("privileged"):
            lines.append("mount -o bind,ro proc/sys proc/sys; mount -o remount,bind,ro sys")
        lines += map(self._mount, [TOKEN, *container["volumeMounts"]])
        words = self._inside(container, [*container["command"], *container.get("args", ())])
        lines.append(f"exec {shlex.join(words)}")
        network = ["nsenter", f"--net={self._lab.node_netns(self._node)}"]
        alone = ["unshare", "--mount", "--propagation=slave", "--ipc", "--pid", "--kill-child"]
        with place.with_suffix(".log").open("w") as log:
            argv = [*network, *alone, "sh", "-ec", "\n".join(lines)]
            return subprocess.Popen(argv, cwd=place, stdout=log, stderr=log)

    def _mount(self, mount: Document) -> str:
        name, below = mount["name"], mount.get("subPath", "")
        volume = self._sources.get(name, self._directory / name)
        source = self._sources.get(f"{name}/{below}", volume / below)
        target = re.sub("^/var/run", "/run", mount["mountPath"]).lstrip("/")  # the image's link is absolute
        options = "rbind" + ",ro" * mount.get("readOnly", False) + ",noexec" * ("var-run" in name)
        make = f"touch {target}" if source.is_file() else f"mkdir -p {source} {target}"
        return f"{make}; mount -o {options} {source} {target}"

    def _inside(self, container: Document, words: list[str]) -> list[str]:
        context = container["securityContext"]
        if not context.get("privileged"):
            assert context["capabilities"]["drop"] == ["ALL"]
            kept = ",+".join(map(str.lower, context["capabilities"]["add"]))
            words = ["setpriv", f"--bounding-set=-all,+{kept}", *words]
        environment = [
            "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            f"KUBERNETES_SERVICE_HOST={CONTROL_ADDRESS}",
            f"KUBERNETES_SERVICE_PORT={API_PORT}",
            *(f"{each['name']}={self._value(each)}" for each in container.get("env", ())),
        ]
        return ["env", "-i", *environment, "chroot", f"{self._directory / container['name']}/root", *words]

    def _value(self, variable: Document) -> str:
        match variable.get("valueFrom"):
            case {"secretKeyRef": {"name": "antrea-ipsec", "key": "psk"}}:
                return ipsec.agent_environment(self._lab.directory)["ANTREA_IPSEC_PSK"]
            case {"fieldRef": {"fieldPath": path}}:
                names = {"metadata.name": f"antrea-agent-{self._node}", "metadata.namespace": "kube-system"}
                return {**names, "spec.nodeName": self._node}[path]
        return str(variable.get("value", ""))


@contextmanager
def agent_pod(cluster: Cluster, node: str, overlay: str) -> Iterator[Pod]:
    """The node's pods stay; its session keys go, so that only the containers' own can carry packets."""
    if not image.UNPACKED.exists():
        pytest.skip("the container image is not built: `tools/setup --kubernetes` installs buildah")
    with ExitStack() as stack:
        for name in ("antrea-agent", "antrea-ipsec", "ovs-vswitchd", "ovsdb-server"):
            cluster.lab.stop_process(f"{node}/{name}")
            stack.callback(cluster.lab.start_process, f"{node}/{name}")
        cluster.run(node, "ip xfrm state flush")
        directory = stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm"))
        pod = Pod(cluster, node, overlay, Path(directory))
        stack.callback(pod.end)
        pod.start()
        yield pod
