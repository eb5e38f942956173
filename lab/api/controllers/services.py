"""Allocate ClusterIPs and NodePorts to Services."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from typing import Any

from apis.validation.fielderrors import FieldErrors
from apiserver.documents.kind import Kind
from apiserver.documents.operation import Operation
from apiserver.documents.refusals import refuse
from apiserver.documents.registry import Registry
from apiserver.errors import StatusError
from apiserver.resources import Object

Network = ipaddress.IPv4Network | ipaddress.IPv6Network
_NODE_PORTS = range(30000, 32768)


class ServiceAddresses:
    """An admission plugin that allocates unused cluster IPs and node ports to Services."""

    def __init__(self, registry: Registry, service_cidrs: Sequence[Network]) -> None:
        self._registry = registry
        self._networks = list(service_cidrs)
        self._next = dict.fromkeys(service_cidrs, 2)  # the first address is the API's own
        self._used: dict[str, tuple[str, str]] = {}
        self._ports: dict[int, tuple[str, str]] = {}
        registry.admit(self._admit)
        registry.observe(self._observe)

    def _observe(self, kind: Kind, old: Object | None, new: Object | None) -> None:
        if kind.resource != "services":
            return
        for obj, present in ((old, False), (new, True)):
            if obj is None:
                continue
            key = (obj["metadata"]["namespace"], obj["metadata"]["name"])
            for address in obj["spec"].get("clusterIPs", ()):
                _note(self._used, address, key, present and address != "None")
            for port in obj["spec"].get("ports", ()):
                if port.get("nodePort"):
                    _note(self._ports, port["nodePort"], key, present)
            if obj["spec"].get("healthCheckNodePort"):
                _note(self._ports, obj["spec"]["healthCheckNodePort"], key, present)

    def _admit(self, kind: Kind, operation: Operation) -> None:
        if kind.resource != "services" or operation.verb == "delete" or operation.subresource:
            return
        service = operation.new
        assert service is not None
        spec, problems = service["spec"], FieldErrors()
        if spec.get("type") == "ExternalName":
            for name in ("clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"):
                spec.pop(name, None)
            return
        if operation.old is not None:
            before = operation.old["spec"]
            for name in ("clusterIPs", "ipFamilies", "ipFamilyPolicy"):
                if name in before:
                    spec.setdefault(name, before[name])
            spec.setdefault("clusterIP", before.get("clusterIP", ""))
            if before.get("healthCheckNodePort"):
                spec.setdefault("healthCheckNodePort", before["healthCheckNodePort"])
        self._assign_addresses(spec, (operation.namespace, operation.name), problems)
        if spec.get("type") in ("NodePort", "LoadBalancer"):
            self._assign_ports(spec, (operation.namespace, operation.name), problems)
        elif operation.old is not None and operation.old["spec"].get("type") != spec.get("type"):
            for port in spec.get("ports", ()):
                port.pop("nodePort", None)
        if problems:
            raise refuse(kind, operation.name, problems)

    def _assign_addresses(self, spec: Object, key: tuple[str, str], problems: FieldErrors) -> None:
        single, given = spec.get("clusterIP", ""), list(spec.get("clusterIPs", ()))
        if single and not given:
            given = [single]
        families = spec.get("ipFamilies") or []
        if single == "None" or given == ["None"]:
            spec["clusterIP"], spec["clusterIPs"] = "None", ["None"]
            spec["ipFamilies"] = families or [f"IPv{self._networks[0].version}"]
            spec.setdefault("ipFamilyPolicy", "SingleStack")
            return
        policy = spec.setdefault("ipFamilyPolicy", "SingleStack")
        wanted = list(families)
        if not wanted:
            versions = [ipaddress.ip_address(a).version for a in given if is_address(a)]
            wanted = [f"IPv{v}" for v in versions] or [f"IPv{self._networks[0].version}"]
        if policy in ("PreferDualStack", "RequireDualStack"):
            wanted += [f"IPv{n.version}" for n in self._networks if f"IPv{n.version}" not in wanted]
            if policy == "RequireDualStack" and len(wanted) < 2:
                words = "this cluster is not configured for dual-stack services"
                problems.invalid("spec.ipFamilyPolicy", policy, words)
        addresses: list[str] = []
        for i, family in enumerate(wanted):
            network = next((n for n in self._networks if f"IPv{n.version}" == family), None)
            if network is None:
                problems.invalid(f"spec.ipFamilies[{i}]", family, "not configured on this cluster")
                continue
            if i < len(given):
                self._check_given(given[i], network, key, f"spec.clusterIPs[{i}]", problems)
                addresses.append(given[i])
            else:
                addresses.append(self._free(network))
        if addresses:
            spec["clusterIP"], spec["clusterIPs"], spec["ipFamilies"] = addresses[0], addresses, wanted

    def _check_given(
        self, address: str, network: Network, key: tuple[str, str], path: str, problems: FieldErrors
    ) -> None:
        owner = self._used.get(address)
        if owner is not None and owner != key:
            words = "failed to allocate IP " + address + ": provided IP is already allocated"
            problems.invalid(path, [address], words)
        elif is_address(address) and ipaddress.ip_address(address) not in network:
            words = f"failed to allocate IP {address}: the provided network does not match the current range"
            problems.invalid(path, [address], words)

    def _free(self, network: Network) -> str:
        size = min(network.num_addresses, 1 << 16)
        for _ in range(size):
            offset = self._next[network]
            self._next[network] = offset + 1 if offset + 2 < size else 2
            address = str(network[offset])
            if address not in self._used:
                return address
        raise StatusError(
            500, "InternalError", f"Internal error occurred: no cluster IP of {network} is free"
        )

    def _assign_ports(self, spec: Object, key: tuple[str, str], problems: FieldErrors) -> None:
        taken = set(self._ports)
        for i, port in enumerate(spec.get("ports", ())):
            given = port.get("nodePort")
            if given:
                if given not in _NODE_PORTS:
                    words = "provided port is not in the valid range. The range of valid ports is 30000-32767"
                    problems.invalid(f"spec.ports[{i}].nodePort", given, words)
                elif self._ports.get(given, key) != key:
                    problems.invalid(f"spec.ports[{i}].nodePort", given, "provided port is already allocated")
                continue
            port["nodePort"] = next(number for number in _NODE_PORTS if number not in taken)
            taken.add(port["nodePort"])
        if spec["type"] == "LoadBalancer" and spec.get("externalTrafficPolicy") == "Local":
            if not spec.get("healthCheckNodePort"):
                spec["healthCheckNodePort"] = next(each for each in _NODE_PORTS if each not in taken)
        else:
            spec.pop("healthCheckNodePort", None)


def _note(table: dict[Any, tuple[str, str]], item: Any, key: tuple[str, str], present: bool) -> None:
    if present:
        table[item] = key
    elif table.get(item) == key:
        del table[item]


def is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True
