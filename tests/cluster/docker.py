"""Run Debian's Docker and a registry on a machine of their own. The packages are only unpacked."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.cluster import cgroups
from tests.cluster.machine import Machine

REGISTRY = "registry.example"
ARCHITECTURES = ("amd64", "arm64")
_PACKAGES = ("docker.io", "docker-registry", "?exact-name(docker-cli)")  # Debian 13 has a separate client
_REGISTRY_CONFIGURATION = {
    "version": "0.1",
    "storage": {"filesystem": {"rootdirectory": "/var/lib/docker-registry"}},
    "http": {"addr": "127.0.0.1:80"},
}
_START = """
mkdir -p /run/bin
ln -s "$1"/usr/bin/* "$1"/usr/sbin/* /run/bin
rm -f /etc/hosts
echo "127.0.0.1 localhost $2" >/etc/hosts
"""
_PUSH_BASE = """
buildah manifest create base
root=$1 name=$2
shift 2
for architecture in "$@"; do
    container=$(buildah from scratch)
    buildah copy "$container" "$root" /
    buildah config --arch "$architecture" "$container"
    buildah commit --format docker --manifest base "$container"
done
buildah manifest push --all --format v2s2 --tls-verify=false base "docker://$name"
"""
# Without the caller's environment, which may name another Docker daemon or a proxy.
ENVIRONMENT = ("env", "--ignore-environment", "HOME=/run", "PATH=/run/bin:/usr/sbin:/usr/bin:/sbin:/bin")


@contextmanager
def running(directory: Path) -> Iterator[Machine]:
    """Yield a machine whose registry also serves as the mirror of Docker Hub."""
    places = ("/etc/docker", "/var/lib/docker", "/var/lib/docker-registry", "/var/lib/containers", "/opt")
    machine = Machine("docker", directory, places, overlays=("/etc", "/var/lib"))
    try:
        machine.shell(_START, str(_unpack(directory / "packages")), REGISTRY)
        (configuration := directory / "registry.yml").write_text(json.dumps(_REGISTRY_CONFIGURATION))
        machine.spawn("registry", *ENVIRONMENT, "docker-registry", "serve", configuration)
        machine.spawn(
            "dockerd", *ENVIRONMENT, "dockerd", "--iptables=false", f"--registry-mirror=http://{REGISTRY}",
            f"--cgroup-parent={cgroups.make(directory)}", "--exec-opt=native.cgroupdriver=cgroupfs",
        )  # fmt: skip
        machine.wait_for_success("curl", "--noproxy", "*", "-sSf", f"http://{REGISTRY}/v2/")
        machine.wait_for_success(*ENVIRONMENT, "docker", "version")
        yield machine
    finally:
        machine.end()


def push_inert_base(machine: Machine, name: str, directories: list[str]) -> None:
    """Push an image for each architecture whose shell is this host's `true`, so that RUN does nothing."""
    root = machine.directory / "base"
    libraries = re.findall(r"/\S+", subprocess.check_output(["ldd", "/bin/true"], text=True))
    for path, source in {"/bin/sh": "/bin/true", **{each: each for each in libraries}}.items():
        Path(f"{root}{path}").parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, f"{root}{path}")
    for path in directories:
        Path(f"{root}{path}").mkdir(parents=True, exist_ok=True)
    machine.run(*ENVIRONMENT, "sh", "-euc", _PUSH_BASE, "sh", root, f"{REGISTRY}/{name}", *ARCHITECTURES)


def _unpack(directory: Path) -> Path:
    directory.mkdir()
    download = ["apt-get", "download", "-oAPT::Sandbox::User=root", *_PACKAGES]
    subprocess.run(download, cwd=directory, check=True)
    for package in list(directory.glob("*.deb")):
        subprocess.run(["dpkg-deb", "--extract", package, directory], check=True)
    return directory
