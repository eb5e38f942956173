"""Accept ``SRC DST:PORT`` in commands that also take upstream's -S, -D and -f flags.

Names are resolved as ``antctl explain`` resolves them, so the same arguments mean the same connection.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping, Sequence
from urllib.parse import quote

import click

from antctl.api.lookup import fetch, node_address
from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.connections import destination
from antctl.connections.destination import Destination
from antctl.connections.ends import KINDS, Finder, UnresolvedService
from antctl.errors import CommandError

ARGUMENTS = "SRC DST:PORT"
HELP = """SRC and DST are [KIND/][NAMESPACE/]NAME or IP addresses, as for `antctl explain`. The port is a
number or a name; append /udp or /icmp for a protocol other than TCP."""
SERVICE = "destination-service"


def namespace_option() -> click.Option:
    text = "the Namespace of names without one; default: that of the kubeconfig's context"
    return click.Option(["-n", "--namespace"], default="", metavar="NAME", help=text)


def default_namespace(session: Session, flags: Mapping[str, str]) -> str:
    """Return the Namespace of names without one. Raises CommandError."""
    return flags.get("namespace") or ("default" if session.mode.in_pod else session.context_namespace())


def to_flags(session: Session, flags: Mapping[str, str], arguments: Sequence[str]) -> dict[str, str]:
    """Return ``flags`` with the connection in upstream's spelling. Raises CommandError.

    ``source`` and ``destination`` become ``[NAMESPACE/]NAME`` or an address, the port joins ``flow``
    (``tcp,tcp_dst=80``), and ``namespace`` is always set. The key ``SERVICE`` is present if the destination
    was resolved to a Service. Values of -S and -D that upstream accepts are not changed.
    """
    result = {**flags, "namespace": default_namespace(session, flags)}
    if arguments:
        if len(arguments) != 2 or flags.keys() & {"source", "destination"}:
            raise CommandError(f"name the connection either as {ARGUMENTS} or with -S and -D")
        result["source"], result["destination"] = arguments
    resolver = _Resolver(session, result["namespace"])
    if arguments or _has_kind(result.get("source", "")):
        source, is_service = resolver.resolve(Destination(result["source"], None, "TCP"))
        if is_service:
            raise CommandError(f"the source {source.name} is a Service: name a Pod or a Deployment")
        result["source"] = source.name
    text = result.get("destination", "")
    target = destination.parse(text)
    if arguments or target.port is not None or _has_kind(text):
        target, is_service = resolver.resolve(target)
        result["destination"] = target.name
        if is_service:
            result[SERVICE] = ""
        if flow := _flow(target, result.get("source", ""), flags.get("flow", "")):
            result["flow"] = flow
    return result


def _has_kind(text: str) -> bool:
    return text.count("/") == 2 and text.partition("/")[0].lower() in KINDS


def _flow(target: Destination, source: str, given: str) -> str:
    """Merge the destination's address family, protocol and port with the value of -f."""
    protocol = target.protocol.lower()
    fields = ["ipv6"] if ":" in source + target.name else []
    if target.port is not None:
        if protocol == "icmp":
            raise CommandError("ICMP has no ports: write the destination as DST/icmp")
        if f"{protocol}_dst" in given:
            raise CommandError("the destination port is given twice: remove it from -f")
        fields += [protocol, f"{protocol}_dst={target.port}"]
    elif protocol != "tcp":
        fields.append(protocol)
    return ",".join(dict.fromkeys(filter(None, [*fields, *given.split(",")])))


class _Resolver:
    def __init__(self, session: Session, namespace: str) -> None:
        if session.mode.in_pod:  # names are in the Kubernetes API, not in the Pod's own
            session = Session(
                Mode("controller", False),
                session.kubeconfig,
                timeout=session.timeout,
                context=session.context,
            )
        self._session = session
        self._finder = Finder(session, namespace)

    def resolve(self, given: Destination) -> tuple[Destination, bool]:
        """Return a Pod, Service or address with a numeric port, and whether it is a Service."""
        if _is_address(given.name) and not isinstance(given.port, str):
            return given, False
        try:
            end = self._finder.find(*given)
        except UnresolvedService as error:
            end = error.end
        if end.service:
            namespace, name = end.service["namespace"], end.service["name"]
            port = self._service_port(namespace, name, given.port)
            return given._replace(name=f"{namespace}/{name}", port=port), True
        if pod := end.review.get("pod"):
            name = f"{pod['namespace']}/{pod['name']}"
        elif node := end.review.get("node"):
            document = fetch(self._session, f"/api/v1/nodes/{quote(node)}", f"cannot read Node {node}")
            name = node_address(document, prefer="InternalIP")
        elif not (name := end.review.get("ip", "")):
            raise CommandError(f"{given.name} is a domain name: use one of its IP addresses")
        return given._replace(name=name, port=end.port), False

    def _service_port(self, namespace: str, name: str, port: int | str | None) -> int | None:
        if not isinstance(port, str):
            return port
        path = f"/api/v1/namespaces/{quote(namespace)}/services/{quote(name)}"
        service = fetch(self._session, path, f"cannot look up the port {port}; use its number")
        for entry in service["spec"].get("ports") or ():
            if entry.get("name") == port:
                return int(entry["port"])
        raise CommandError(f"Service {namespace}/{name} has no port named {port}: use its number")


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True
