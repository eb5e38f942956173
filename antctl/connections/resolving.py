"""Resolve a source or destination argument against a `State`, to all the objects that it stands for."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from ipaddress import ip_address
from typing import Final, NamedTuple

import msgspec

from antctl.connections import ends, targetport
from antctl.errors import CommandError
from antctl.output.text import inline
from antctl.repository.kinds import PODS, WORDS
from antctl.repository.manifests import WORKLOADS
from antctl.repository.state import Key, State
from apis.addresses import to_bytes
from apis.kubernetes.services import Service
from computation.lint.spelling import closest
from computation.nonpod_members import node_addresses
from computation.pods import ENDED
from computation.reachability.ends import Address

NODES, SERVICES, ENTITIES = WORDS["node"], WORDS["service"], WORDS["externalentity"]
KINDS: Final = {
    **ends.KINDS,
    **{kind.lower() + plural: kind for kind in WORKLOADS for plural in ("", "s")},
    "sts": "StatefulSet",
    "ds": "DaemonSet",
}
MAX_ALIASES: Final = 8  # ExternalName Services that point to one another
# Without a kind, the first of these that exists is meant, as in `ends.Finder`. Other workloads follow.
_PRECEDENCE: Final = ("Pod", "Deployment", "Service", "Node", "ExternalEntity")


class Member(NamedTuple):
    """A Pod, Node or ExternalEntity, or else an address or a domain name, with the port that is reached.

    An object also has ``ip`` if the argument was one of its addresses. A Pod may use hostNetwork.
    """

    key: Key | None = None
    port: int | None = None
    ip: str = ""
    fqdn: str = ""


class Resolved(NamedTuple):
    """The meaning of an argument. Only a Service without a known backend has no members."""

    title: str
    members: list[Member]
    service: Service | None = None


class Resolver:
    """Resolves arguments in the syntax of `antctl explain`. Names default to ``namespace``."""

    def __init__(self, state: State, namespace: str = "default") -> None:
        self._state = state
        self._namespace = namespace
        self.warnings: set[str] = set()  # about the target ports of the Services resolved so far
        self._names: dict[str, dict[str, dict[str, list[Key]]]] = {}

    def resolve(self, word: str, port: int | str | None = None, protocol: str = "TCP") -> Resolved:
        """Resolve one argument. ``port`` and ``protocol`` apply to a destination. Raises CommandError."""
        for _ in range(MAX_ALIASES):
            found = self._resolve(word, port, protocol)
            if found.service is None or found.service.spec.type != "ExternalName":
                return found
            word = found.service.spec.external_name
        raise CommandError(f"{found.title} is in a cycle of ExternalName Services: correct spec.externalName")

    def _resolve(self, word: str, port: int | str | None, protocol: str) -> Resolved:
        argument = ends.parse(word, self._namespace, KINDS)
        ip = argument.name if argument.kind == ends.ADDRESS else ""
        if ip and ip in self._owners:
            kind, keys = self._owners[ip][0].name, [self._owners[ip]]
            name = "/".join(filter(None, keys[0][1:]))
        elif ip:
            version, number = Address.of(to_bytes(ip))
            if any(v == version and a <= number <= b for v, a, b in self._state.settings.service_ranges):
                raise CommandError(f"{ip} is the ClusterIP of a Service that is not known: name the Service")
            return Resolved(ip, [Member(port=ends.port_number(ip, port), ip=ip)])
        elif found := self._named(argument, "/" in word):
            kind, keys = found
            name = argument.name if kind == "Node" else f"{argument.namespace}/{argument.name}"
        elif argument.may_be_domain:
            return Resolved(word, [Member(port=ends.port_number(word, port), fqdn=word.lower().rstrip("."))])
        else:
            raise CommandError(inline(self._not_found(argument)))
        title = f"{kind} {name}"
        if kind == "Service":
            return self._backends(title, keys[0], port, protocol)
        members = list(self._members(keys, port, protocol, ip))
        if not members:
            raise CommandError(f"{title} has no {protocol} port named {port}: give the port as a number")
        return Resolved(title, members)

    def _named(self, argument: ends.Argument, has_namespace: bool) -> tuple[str, list[Key]] | None:
        """Return the kind that a name refers to, and its objects."""
        kinds = dict(self._names_in(argument.namespace).get(argument.name, {}))
        if argument.kind or not has_namespace:
            kinds |= self._names_in("").get(argument.name, {})
        for kind in [argument.kind] if argument.kind else [*_PRECEDENCE, *kinds]:
            if kind in kinds:
                return kind, kinds[kind]
        pod = PODS, argument.namespace, argument.name
        return ("Pod", [pod]) if argument.kind == "Pod" and pod in self._keys[argument.namespace] else None

    def _names_in(self, namespace: str) -> dict[str, dict[str, list[Key]]]:
        """Return the objects of a Namespace by name and kind. A Pod is also listed under its workload."""
        if namespace not in self._names:
            names = self._names[namespace] = {}
            for key in self._keys[namespace]:
                aliases = {key[2]: key[0].name}
                if workload := self._state.workload(key):
                    aliases[workload[1]] = workload[0]
                    if workload == ("StatefulSet", key[2]):  # the name of its only Pod in a cluster
                        aliases[f"{key[2]}-0"] = "Pod"
                for name, kind in aliases.items():
                    names.setdefault(name, {}).setdefault(kind, []).append(key)
                if key[0] is ENTITIES and (node := self._state.objects[key].spec.external_node):
                    names.setdefault(node, {}).setdefault("ExternalNode", []).append(key)
        return self._names[namespace]

    @cached_property
    def _keys(self) -> defaultdict[str, list[Key]]:
        """The objects that an argument can name, by Namespace."""
        found = defaultdict(list)
        for key, value in self._state.objects.items():
            if value.status.phase not in ENDED if key[0] is PODS else key[0] in (NODES, SERVICES, ENTITIES):
                found[key[1]].append(key)
        return found

    @cached_property
    def _owners(self) -> dict[str, Key]:
        """The object that has each address."""
        found: dict[str, Key] = {}
        for keys in self._keys.values():
            for key in keys:
                for text in self._addresses(key):
                    with suppress(ValueError):
                        found.setdefault(str(ip_address(text)), key)
        return found

    def _addresses(self, key: Key) -> list[str]:
        value = self._state.objects[key]
        if key[0] is PODS:
            return [each.ip for each in value.status.pod_ips or () if not value.spec.host_network]
        if key[0] is NODES:
            return list(node_addresses(value))
        if key[0] is ENTITIES:
            return [each.ip for each in value.spec.endpoints or ()]
        service = self._service(key)
        balancers = [each.ip for each in service.status.load_balancer.ingress or ()]
        return [*service.cluster_ips, *(service.spec.external_ips or ()), *balancers]

    def _members(
        self, keys: list[Key], port: int | str | None, protocol: str, ip: str = ""
    ) -> Iterator[Member]:
        """Yield the objects with the port's number, without those that lack a named port."""
        for key in keys:
            if not isinstance(port, str):
                yield Member(key, port, ip)
                continue
            for each in self._state.objects[key].spec.declared_ports() if key[0] is PODS else ():
                if (each.name, each.protocol) == (port, protocol):
                    yield Member(key, each.container_port, ip)
                    break

    def _service(self, key: Key) -> Service:
        try:
            return msgspec.convert(self._state.document((SERVICES.resource, *key[1:])), Service)
        except msgspec.ValidationError as error:
            where = self._state.location(key, ["spec"]) or "the cluster"
            raise CommandError(f"{where}: Service {key[2]}: {error}: correct it") from None

    def _backends(self, title: str, key: Key, port: int | str | None, protocol: str) -> Resolved:
        service, objects = self._service(key), self._state.objects
        # The clients of a headless Service connect to its Pods, so a port number is not translated.
        direct = service.spec.cluster_ip == "None" and isinstance(port, int)
        if port is not None and not direct and service.spec.type != "ExternalName":
            ports = self._state.document((SERVICES.resource, *key[1:])).get("spec", {}).get("ports") or []
            chosen = ends.service_port(title, ports, port, protocol)
            port = chosen.get("targetPort") or chosen.get("port")
            if not (
                0 < port < 65536 if isinstance(port, int) else isinstance(port, str) and not port.isdigit()
            ):
                where = self._state.location(key, ("spec", "ports", ports.index(chosen)))
                raise CommandError(
                    f"{where}: {title} has the invalid target port {port!r}: "
                    "write a name, or a number from 1 to 65535 without quotes"
                )
        selector = objects[key].spec.selector
        pods = [
            each
            for each in self._keys[key[1]]
            if selector
            and each[0] is PODS
            and selector.items() <= (objects[each].metadata.labels or {}).items()
        ]
        if port is not None and service.spec.cluster_ip != "None":
            specs = {"/".join(each[1:]): objects[each].spec for each in pods}
            self.warnings.update(targetport.mismatch(title, port, protocol, specs))
        return Resolved(title, list(self._members(pods, port, protocol)), service)

    def _not_found(self, argument: ends.Argument) -> str:
        name = argument.name if argument.kind == "Node" else f"{argument.namespace}/{argument.name}"
        known = {"/".join(filter(None, key[1:])) for keys in self._keys.values() for key in keys}
        known.update(f"{argument.namespace}/{each}" for each in self._names_in(argument.namespace))
        known.discard(name)
        similar = sorted(each for each in known if each.endswith(f"/{argument.name}"))
        near = similar[0] if similar else closest(name, known)
        hint = f" (did you mean {near}?)" if near else ""
        remedy = (
            "correct the name" if self._state.session else "correct the name, or add its manifest with --from"
        )
        return f"there is no {argument.kind or 'Pod, workload, Service or Node'} {name}{hint}: {remedy}"
