"""List the lab's Pods by joining API objects with the kubelets' sandbox records."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from client.resources import EVENTS, PODS
from client.rest import RestClient
from lab.directory import LabDirectory
from lab.errors import LabError
from lab.nodes import netns
from lab.nodes.kubelet.pod_facts import containers
from lab.probing import Probe


@dataclass(frozen=True, slots=True)
class LabPod:
    namespace: str
    name: str
    uid: str
    node: str
    ips: tuple[str, ...]
    netns: str | None  # path; None until the kubelet has made it
    host_network: bool
    ports: tuple[tuple[str, int, str], ...]  # (protocol, number, name)
    labels: dict[str, str]
    ready: bool
    cluster: str = ""  # set only in a ClusterSet

    @property
    def full_name(self) -> str:
        """The key, prefixed with the cluster in a ClusterSet."""
        return f"{self.cluster}/{self.key}" if self.cluster else self.key

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"

    def ip(self, version: int) -> str | None:
        """The pod's first address of IP version 4 or 6."""
        return next((ip for ip in self.ips if (":" in ip) == (version == 6)), None)

    def port(self, wanted: int | str, protocol: str) -> int | None:
        """Resolve a port number or one of this Pod's named ports."""
        if isinstance(wanted, int) or wanted.isdigit():
            return port_number(wanted)
        return next(
            (number for proto, number, name in self.ports if name == wanted and proto == protocol), None
        )

    def listens(self, port: int, protocol: str) -> bool:
        """Return whether the Pod declares the port. Lab Pods listen on their declared ports."""
        return any((proto, number) == (protocol, port) for proto, number, _ in self.ports)


def port_number(wanted: int | str) -> int:
    """Parse and range-check a port number. Raises LabError."""
    number = int(wanted)
    if not 0 < number < 65536:
        raise LabError(f"there is no port {number}; ports are numbered from 1 to 65535")
    return number


def _record(directory: LabDirectory, node: str, uid: str) -> str | None:
    path: Path = directory.node(node).kubelet / "sandboxes" / f"{uid}.json"
    try:
        namespace = netns.path_of(json.loads(path.read_text())["netns"])
        return str(namespace) if namespace.exists() else None  # the record survives a reboot
    except (OSError, ValueError, KeyError):
        return None


async def pod_warnings(client: RestClient) -> dict[str, str]:
    """Return the message of each Pod's latest warning Event, by "namespace/name"."""
    events = (await client.request("GET", EVENTS.path())).json().get("items") or []
    return {
        f"{pod.get('namespace')}/{pod.get('name')}": event.get("message", "")
        for event in sorted(events, key=lambda event: event.get("lastTimestamp") or "")
        if event.get("type") == "Warning" and (pod := event["involvedObject"]).get("kind") == "Pod"
    }


async def pods(
    directory: LabDirectory, client: RestClient, namespaces: Sequence[str] = (), everything: bool = False
) -> list[LabPod]:
    """List running Pods, or all Pods with ``everything``, sorted by namespace and name."""
    # List only the requested Namespaces, since the cluster may have many other Pods.
    paths = [PODS.path(namespace=namespace) for namespace in namespaces] or [PODS.path()]
    items = [i for path in paths for i in (await client.request("GET", path)).json().get("items") or []]
    found = []
    cluster = directory.facts().cluster_id
    for item in items:
        metadata, spec, status = item["metadata"], item.get("spec") or {}, item.get("status") or {}
        conditions = {c["type"]: c["status"] for c in status.get("conditions") or []}
        pod = LabPod(
            metadata["namespace"],
            metadata["name"],
            metadata["uid"],
            spec.get("nodeName") or "",
            tuple(entry["ip"] for entry in status.get("podIPs") or []),
            _record(directory, spec["nodeName"], metadata["uid"]) if spec.get("nodeName") else None,
            bool(spec.get("hostNetwork")),
            tuple(
                (port.get("protocol") or "TCP", int(port["containerPort"]), port.get("name") or "")
                for container in containers(item)
                for port in container.get("ports") or []
            ),
            metadata.get("labels") or {},
            conditions.get("Ready") == "True",
            cluster,
        )
        running = pod.ips and pod.netns and status.get("phase") == "Running"
        if running or everything:
            found.append(pod)
    return sorted(found, key=lambda pod: pod.key)


def find(found: Sequence[LabPod], reference: str, namespace: str = "default") -> LabPod:
    """Look up a Pod by "ns/pod", "pod/name" or "name". Raises LabError."""
    reference = reference.removeprefix("pod/")
    key = reference if "/" in reference else f"{namespace}/{reference}"
    for pod in found:
        if pod.key == key:
            return pod
    raise LabError(f"there is no running pod {key}; running are {', '.join(p.key for p in found) or 'none'}")


def probe_between(
    source: LabPod, destination: LabPod, port: int, protocol: str, version: int
) -> Probe | None:
    """Build a connectivity probe between two Pods. Return None if either lacks this IP version."""
    address = destination.ip(version)
    if source.netns is None or address is None or source.ip(version) is None:
        return None
    listening = destination.listens(port, protocol)
    return Probe(
        source.full_name,
        source.netns,
        address,
        port,
        protocol,
        destination.key,
        listening,
        destination.full_name,
    )
