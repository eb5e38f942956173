"""Resolve a source or destination argument to a Pod, Deployment, Service, Node, address or domain name.

``kind/NAMESPACE/NAME`` is explicit. Without a kind, the first that exists is used: Pod, Deployment, Service,
Node, ExternalEntity. One Pod represents a Deployment. The controller evaluates all endpoints of a Service;
the one chosen here is for older controllers. The controller also resolves names that the user may not look
up.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple
from urllib.parse import quote

import msgspec

from antctl.api.session import Session, refusal
from antctl.connections import targetport
from antctl.errors import CommandError
from antctl.output import decode
from apis.announcements import pod_addresses
from apis.kubernetes.core import PodSpec
from apis.kubernetes.endpoints import deduplicate, select
from apis.kubernetes.services import SliceEndpoint, read_endpoints

Document = dict[str, Any]

KINDS = {
    **dict.fromkeys(("pod", "pods", "po"), "Pod"),
    **dict.fromkeys(("deployment", "deployments", "deploy"), "Deployment"),
    **dict.fromkeys(("service", "services", "svc"), "Service"),
    **dict.fromkeys(("node", "nodes", "no"), "Node"),
    **dict.fromkeys(("externalnode", "externalnodes"), "ExternalNode"),
    **dict.fromkeys(("externalentity", "externalentities", "ee"), "ExternalEntity"),
}
PATHS = {
    "Pod": "/api/v1/namespaces/{}/pods/{}",
    "Deployment": "/apis/apps/v1/namespaces/{}/deployments/{}",
    "Service": "/api/v1/namespaces/{}/services/{}",
    "Node": "/api/v1/nodes/{1}",
    "ExternalEntity": "/apis/crd.antrea.io/v1alpha2/namespaces/{}/externalentities/{}",
}
EXTERNAL_NODE = "/apis/crd.antrea.io/v1alpha1/namespaces/{}/externalnodes/{}"
ADDRESS = "address"  # the kind of an argument that is an IP address
_CHECKED_PODS = 50  # of a Service, for its target port
_SERVICE_NAME = re.compile(r"([^.]+)\.([^.]+)\.svc(\..*)?")
_DOMAIN_NAME = re.compile(r"(?![\d.]+$)([\w*-]+\.)+[\w-]*")


class Argument(NamedTuple):
    """A parsed source or destination. ``kind`` is empty unless the argument states or implies it."""

    kind: str
    namespace: str
    name: str
    may_be_domain: bool = False


@dataclass
class End:
    """A resolved source or destination. ``review`` is its ConnectionReview form; ``notes`` explain
    choices.
    """

    review: Document
    port: int | None = None
    service: Document | None = None
    notes: list[str] = field(default_factory=list)
    frontend: Document | None = None
    warnings: list[str] = field(default_factory=list)


class Forbidden(CommandError):
    """The user may not read the object."""


class UnresolvedService(CommandError):
    """antctl could not choose an endpoint of the Service, but the controller can still evaluate it."""

    def __init__(self, message: str, end: End) -> None:
        super().__init__(message)
        self.end = end


class Finder:
    """Resolves arguments through the Kubernetes API. All methods raise CommandError."""

    def __init__(self, session: Session, namespace: str = "default") -> None:
        self._session = session
        self._namespace = namespace

    def find(self, word: str, port: int | str | None = None, protocol: str = "TCP") -> End:
        """Resolve one argument. ``port`` and ``protocol`` apply to a destination."""
        kind, namespace, name, may_be_domain = parse(word, self._namespace)
        if kind == ADDRESS:
            service = self._service_at(name)
            if service is not None:
                return self._service(service, port, protocol, name)
            return End({"ip": name}, port_number(word, port))
        if kind == "ExternalNode":
            return self._external_node(namespace, name, port)
        for each in [kind] if kind else PATHS:
            if not kind and each == ("Node" if "/" in word else "ExternalEntity"):
                continue
            try:
                found = self._get(PATHS[each].format(quote(namespace, safe=""), quote(name, safe="")))
            except Forbidden:
                if kind or (each == "Pod" and ("/" in word or "." not in word)):
                    return self._unverified(each, namespace, name, port)
                continue
            if found is not None:
                return self._end(each, found, port, protocol)
        if kind == "Node":
            raise CommandError(f"there is no Node {name}: say node/NAME, or externalnode/NAMESPACE/NAME")
        if not may_be_domain:
            what = kind or "Pod, Deployment, Service or Node"
            where = f"{namespace}/{name}"
            raise CommandError(f"there is no {what} {where}: say NAMESPACE/NAME, an address or a domain name")
        return End({"fqdn": word}, port_number(word, port))

    def _unverified(self, kind: str, namespace: str, name: str, port: int | str | None) -> End:
        """Return an unchecked reference to an object that the user may not read; the controller
        resolves it.
        """
        reference = {"namespace": namespace, "name": name}
        if kind == "Service":
            return End({}, service=reference, frontend=frontend_of(port))
        if kind == "Node":
            return End({"node": name}, port_number("a Node", port))
        if kind != "Pod" or isinstance(port, str):
            raise Forbidden(
                f"you may not read the {kind} {namespace}/{name}: "
                "name a Pod, a Service or an address, and give the port as a number"
            )
        note = f"{namespace}/{name} is taken to be a Pod; a Service is service/{namespace}/{name}"
        return End({"pod": reference}, port, notes=[note])

    def _end(self, kind: str, found: Document, port: int | str | None, protocol: str) -> End:
        if kind == "Pod":
            return self._pod(found, port, protocol)
        if kind == "Deployment":
            return self._deployment(found, port, protocol)
        if kind == "Service":
            return self._service(found, port, protocol)
        if kind == "ExternalEntity":
            return self._entity(found, port)
        return End({"node": found["metadata"]["name"]}, port_number("a Node", port))

    def _entity(self, found: Document, port: int | str | None) -> End:
        where = f"ExternalEntity {found['metadata']['namespace']}/{found['metadata']['name']}"
        ips = [each["ip"] for each in found.get("spec", {}).get("endpoints") or () if each.get("ip")]
        if not ips:
            raise CommandError(f"{where} has no address: write one into spec.endpoints")
        return End({"ip": ips[0]}, port_number(where, port))

    def _external_node(self, namespace: str, name: str, port: int | str | None) -> End:
        where = f"ExternalNode {namespace}/{name}"
        found = self._get(EXTERNAL_NODE.format(quote(namespace, safe=""), quote(name, safe="")))
        if found is None:
            raise CommandError(f"there is no {where}: say externalnode/NAMESPACE/NAME")
        ips = found["spec"]["interfaces"][0].get("ips")
        if not ips:
            raise CommandError(f"{where} has no address: write one into spec.interfaces[0].ips")
        return End({"ip": ips[0]}, port_number(where, port), notes=[f"{where}: asked about {ips[0]}"])

    def _pod(self, pod: Document, port: int | str | None, protocol: str) -> End:
        meta, spec = pod["metadata"], pod.get("spec", {})
        where = f"{meta['namespace']}/{meta['name']}"
        if isinstance(port, str):
            port = _named(pod, port, protocol)
        if spec.get("hostNetwork") and spec.get("nodeName"):
            note = f"Pod {where} uses the network of its Node {spec['nodeName']}: policies see the Node"
            return End({"node": spec["nodeName"]}, port, notes=[note])
        return End({"pod": {"namespace": meta["namespace"], "name": meta["name"]}}, port)

    def _deployment(self, found: Document, port: int | str | None, protocol: str) -> End:
        meta = found["metadata"]
        selector = found.get("spec", {}).get("selector") or {}
        pods = self._list(f"/api/v1/namespaces/{meta['namespace']}/pods", {"labelSelector": _text(selector)})
        living = [pod for pod in pods if pod.get("status", {}).get("podIP") or pod_addresses(pod)]
        running = [pod for pod in living if pod["status"].get("phase") not in ("Succeeded", "Failed")]
        where = f"Deployment {meta['namespace']}/{meta['name']}"
        if not running:
            raise CommandError(f"{where} has no Pod that runs: look at `kubectl describe` of it")
        chosen = min(running, key=lambda pod: str(pod["metadata"]["name"]))
        end = self._pod(chosen, port, protocol)
        end.notes.insert(0, f"{where}: asked about its Pod {chosen['metadata']['name']}, 1 of {len(running)}")
        return end

    def _service(self, found: Document, port: int | str | None, protocol: str, address: str = "") -> End:
        meta, spec = found["metadata"], found.get("spec", {})
        where = f"Service {meta['namespace']}/{meta['name']}"
        if spec.get("type") == "ExternalName":
            end = End({"fqdn": spec.get("externalName", "")}, port_number(where, port))
            end.notes.append(f"{where} is another name of {spec.get('externalName', '')}")
            return end
        service = {"namespace": meta["namespace"], "name": meta["name"]}
        frontend = frontend_of(port) | ({"ip": address} if address else {})
        warnings = self._check_target_port(found, where, port, protocol)
        try:
            end = self._endpoint(found, where, port, protocol)
        except CommandError as error:
            end = End({}, service=service, frontend=frontend, warnings=warnings)
            raise UnresolvedService(str(error), end) from error
        end.service, end.frontend, end.warnings = service, frontend, warnings
        return end

    def _check_target_port(
        self, found: Document, where: str, port: int | str | None, protocol: str
    ) -> list[str]:
        """Return a warning if a Pod of the Service declares other ports than the target port."""
        namespace, spec = found["metadata"]["namespace"], found.get("spec", {})
        if not spec.get("selector") or spec.get("clusterIP") == "None":  # no port is translated
            return []
        query = {"labelSelector": _text({"matchLabels": spec["selector"]}), "limit": str(_CHECKED_PODS)}
        try:
            chosen = service_port(where, spec.get("ports") or [], port, protocol)
            pods = {
                f"{namespace}/{pod['metadata']['name']}": msgspec.convert(pod.get("spec", {}), PodSpec)
                for pod in self._list(f"/api/v1/namespaces/{namespace}/pods", query)
                if pod.get("status", {}).get("phase") not in ("Succeeded", "Failed")
            }
        except (CommandError, msgspec.ValidationError):  # the verdict does not depend on this check
            return []
        return targetport.mismatch(where, chosen.get("targetPort") or chosen["port"], protocol, pods)

    def _endpoint(self, found: Document, where: str, port: int | str | None, protocol: str) -> End:
        meta, spec = found["metadata"], found.get("spec", {})
        chosen = service_port(where, spec.get("ports") or [], port, protocol)
        path = f"/apis/discovery.k8s.io/v1/namespaces/{meta['namespace']}/endpointslices"
        slices = self._list(path, {"labelSelector": f"kubernetes.io/service-name={meta['name']}"})
        targets = service_targets(slices, chosen)
        if not targets:
            raise CommandError(f"{where} has no endpoint that is ready to answer")
        address, number = min(targets)
        reference = targets[address, number].target_ref
        if reference and reference.kind == "Pod":
            name = {"namespace": reference.namespace or meta["namespace"], "name": reference.name}
            pod = self._get(PATHS["Pod"].format(name["namespace"], name["name"]))
            end = self._pod(pod, number, protocol) if pod is not None else End({"pod": name}, number)
            answers = f"Pod {name['namespace']}/{name['name']}"
        else:
            end, answers = End({"ip": address}, number), address
        end.notes.insert(0, f"{where}: asked about its endpoint {answers} port {number}, 1 of {len(targets)}")
        return end

    def _service_at(self, address: str) -> Document | None:
        """Return the Service that has this IP, if any."""
        try:
            services = self._list("/api/v1/services", {})
        except Forbidden:
            return None
        for service in services:
            spec = service.get("spec", {})
            if address in (spec.get("clusterIPs") or [spec.get("clusterIP")]):
                return service
        return None

    def _get(self, path: str) -> Document | None:
        """Return the object, or None if it or its kind does not exist."""
        answer = self._session.request(path)
        if answer.status == 404:
            return None
        if answer.status >= 400:
            error = Forbidden if answer.status == 403 else CommandError
            raise error(f"{path} cannot be read: {refusal(path, answer)}")
        found = decode(answer.body)
        return found if isinstance(found, dict) else {}

    def _list(self, path: str, query: dict[str, str]) -> list[Document]:
        answer = self._session.request(path, query)
        if answer.status >= 400:
            error = Forbidden if answer.status == 403 else CommandError
            raise error(f"{path} cannot be listed: {refusal(path, answer)}")
        return decode(answer.body).get("items") or []


def port_number(owner: str, port: int | str | None) -> int | None:
    """Return the port of a destination that has no named ports. Raises CommandError for a name."""
    if isinstance(port, str):
        raise CommandError(f"{owner} has no names for ports: say the number in place of {port!r}")
    return port


def frontend_of(port: int | str | None) -> Document:
    """Return a review's ``spec.frontend`` for a port of a Service."""
    return {} if port is None else {"portName" if isinstance(port, str) else "port": port}


def parse(word: str, namespace: str, kinds: Mapping[str, str] = KINDS) -> Argument:
    """Split an argument into its optional kind, Namespace and name. Raises CommandError."""
    if not word:
        raise CommandError("a name is missing: antctl explain SRC DST:PORT")
    with suppress(ValueError):
        return Argument(ADDRESS, "", str(ipaddress.ip_address(word.partition("%")[0])))
    if inside := _SERVICE_NAME.fullmatch(word):
        word = f"service/{inside[2]}/{inside[1]}"
    parts = word.split("/")
    kind = kinds.get(parts[0].lower(), "") if len(parts) > 1 else ""
    if kind:
        parts = parts[1:]
    if len(parts) > 2 or not all(parts) or (kind == "Node" and len(parts) > 1):
        raise CommandError(f"{word!r} is not understood: say NAME, NAMESPACE/NAME or KIND/NAMESPACE/NAME")
    return Argument(
        kind, parts[0] if len(parts) == 2 else namespace, parts[-1], bool(_DOMAIN_NAME.fullmatch(word))
    )


def _named(pod: Document, name: str, protocol: str) -> int:
    spec = pod.get("spec", {})
    sidecars = [each for each in spec.get("initContainers") or () if each.get("restartPolicy") == "Always"]
    for container in [*(spec.get("containers") or ()), *sidecars]:
        for port in container.get("ports") or ():
            if port.get("name") == name and (port.get("protocol") or "TCP") == protocol:
                return int(port["containerPort"])
    meta = pod["metadata"]
    raise CommandError(f"Pod {meta['namespace']}/{meta['name']} has no {protocol} port named {name}")


def service_port(where: str, ports: list[Document], wanted: int | str | None, protocol: str) -> Document:
    """Return the entry of a Service's ports that matches the requested port and protocol."""
    fitting = [port for port in ports if (port.get("protocol") or "TCP") == protocol]
    if wanted is not None:
        fitting = [port for port in fitting if wanted in (port.get("port"), port.get("name"))]
    if len(fitting) == 1:
        return fitting[0]
    has = (
        ", ".join(f"{port.get('port')}/{(port.get('protocol') or 'TCP').lower()}" for port in ports) or "none"
    )
    what = f"port {wanted}" if wanted is not None else "single port"
    raise CommandError(f"{where} has no {what} for {protocol}: its ports are {has}")


def _ports(endpoint_slice: Document, chosen: Document) -> list[Document]:
    return [
        port
        for port in endpoint_slice.get("ports") or ()
        if (port.get("name") or "") == (chosen.get("name") or "") and port.get("port")
    ]


def service_targets(slices: list[Document], port: Document) -> dict[tuple[str, int], SliceEndpoint]:
    """Return the endpoints that get a Service port's new connections, by address and target port."""
    targets: dict[tuple[str, int], SliceEndpoint] = {}
    for family in {part.get("addressType") for part in slices}:
        entries = (
            ((endpoint.addresses[0], target["port"]), endpoint)
            for part in slices
            if part.get("addressType") == family
            for target in _ports(part, port)
            for endpoint in read_endpoints(part)
        )
        targets |= select(deduplicate(entries))
    return targets


def _text(selector: Document) -> str:
    """Format a label selector for a labelSelector query parameter."""
    parts = [f"{key}={value}" for key, value in (selector.get("matchLabels") or {}).items()]
    for entry in selector.get("matchExpressions") or ():
        values = f"({','.join(entry.get('values') or ())})"
        parts.append(
            {
                "In": f"{entry['key']} in {values}",
                "NotIn": f"{entry['key']} notin {values}",
                "Exists": entry["key"],
            }.get(entry.get("operator", ""), f"!{entry['key']}")
        )
    return ",".join(parts)
