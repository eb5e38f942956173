"""Accept Antrea's traffic in firewalld, over D-Bus.

firewalld creates zones and policies only from its permanent configuration, so the first call reloads it once.
The zone's devices are runtime settings, which each reload removes. The ports are permanent too, because
firewalld loads permanent rules in one transaction, but adds runtime rules slowly, one at a time.

Do not put the Nodes in an IP set: with nft 1.1.3, firewalld writes a named set that crashes every nft 1.0
on the host, such as the one in kube-proxy's image.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote

from jeepney import DBusAddress, DBusErrorResponse, MessageFlag, new_method_call
from jeepney.auth import AuthenticationError
from jeepney.io.blocking import DBusConnection, open_dbus_connection
from jeepney.wrappers import unwrap_msg

from agent.host.firewall.allowed import Allowed
from runtime import log

logger = log.get(__name__)

ZONE, HOST_POLICY = "antrea", "antrea-to-host"
TIMEOUT = 60.0  # seconds; a call waits for a reload in progress

_NAME, _PATH = "org.fedoraproject.FirewallD1", "/org/fedoraproject/FirewallD1"
_CONFIG = f"{_PATH}/config"
_POLICIES = {  # ingress zone, egress zone, target
    "antrea-from-pods": (ZONE, "ANY", "ACCEPT"),
    "antrea-to-pods": ("ANY", ZONE, "ACCEPT"),
    HOST_POLICY: ("ANY", "HOST", "CONTINUE"),
}
_PRIORITY = 30000  # after the administrator's zone rules and policies
_METHODS = {"zone": "ZoneSettings2", "policy": "PolicySettings"}
# The D-Bus types of the settings that control access to the host, and of all runtime lists.
_ACCESS = {"services": "as", "ports": "a(ss)", "protocols": "as", "source_ports": "a(ss)", "rules_str": "as"}
_LISTS = _ACCESS | {
    "forward_ports": "a(ssss)",
    **dict.fromkeys(("interfaces", "sources", "icmp_blocks", "rich_rules"), "as"),
    **dict.fromkeys(("ingress_zones", "egress_zones"), "as"),
}
_FLAGS = ("masquerade", "forward", "icmp_block_inversion")
_DIRECT = {"Chain": "sss", "Rule": "sssias", "Passthrough": "sas"}  # D-Bus types, in the order of creation
_WITHOUT_TIMEOUT = {"interfaces", "sources", "ingress_zones", "egress_zones", "forward"}
_ACCEPT_ALL = [
    f'rule priority="32767" family="{family}" source address="{cidr}" accept'
    for family, cidr in (("ipv4", "0.0.0.0/0"), ("ipv6", "::/0"))
]


@contextmanager
def connect(host: Path, on_loss: Callable[[str], None] = lambda _: None) -> Iterator[Firewalld]:
    """Connect to the system bus of the host whose /proc is below ``host``. All failures raise OSError.

    ``on_loss`` gets a description of each runtime setting that the reload may not have kept.
    """
    init = host / "proc/1"
    if not os.path.samefile(init / "ns/net", "/proc/thread-self/ns/net"):
        raise OSError(f"{init} is in another network namespace, so its D-Bus is not this Node's")
    address = "unix:path=" + quote(f"{init}/root/run/dbus/system_bus_socket")
    try:
        with open_dbus_connection(address, auth_timeout=10) as connection:
            yield Firewalld(connection, on_loss)
    except (AuthenticationError, DBusErrorResponse, OSError) as error:
        raise OSError(f"D-Bus request failed: {str(error)[:300] or 'timed out'}") from error


def remove_files(host: Path) -> None:
    """Delete the permanent settings, which a stopped firewalld would load again. Raises OSError."""
    # The zone goes last: firewalld refuses a configuration in which a policy names a missing zone.
    for name in (*(f"policies/{each}" for each in _POLICIES), f"zones/{ZONE}"):
        for suffix in (".xml", ".xml.old"):
            (host / "proc/1/root/etc/firewalld" / f"{name}{suffix}").unlink(missing_ok=True)


class Firewalld:
    def __init__(self, connection: DBusConnection, on_loss: Callable[[str], None] = lambda _: None) -> None:
        self._connection = connection
        self._on_loss = on_loss

    def accept(self, allowed: Allowed) -> bool:
        """Update the zone and the policies, and return whether they changed."""
        if allowed.nodes is None and HOST_POLICY not in self._call("policy.getPolicies"):
            return False  # wait for the Nodes, so that the reload installs their rules
        policy = _host_policy(allowed)
        self._create()
        self._store(policy)
        if _POLICIES.keys() - self._call("policy.getPolicies"):
            self._reload()
        # Pods keep the access to the host that they would have without a zone of their own.
        default = self._get("zone", self._call("getDefaultZone"))
        zone = {key: default.get(key, []) for key in _ACCESS}
        if default.get("target") == "ACCEPT":
            zone["rules_str"] += _ACCEPT_ALL
        zone["interfaces"] = [  # except those that the administrator has assigned to a zone
            name for name in allowed.devices if self._call("zone.getZoneOfInterface", name) in ("", ZONE)
        ]
        changed = self._set("zone", ZONE, zone)
        # firewalld removes rules before it adds any, which would cut Nodes off when their subnets merge.
        rules = {*self._get("policy", HOST_POLICY).get("rich_rules", ()), *policy.get("rich_rules", ())}
        changed |= self._set("policy", HOST_POLICY, {"rich_rules": sorted(rules)})
        return changed | self._set("policy", HOST_POLICY, policy)

    def remove(self) -> bool:
        """Empty the zone and the policies, which disappear at the next reload. Return if any was in use."""
        changed = False
        if ZONE in self._call("zone.getZones"):
            changed |= self._set("zone", ZONE, {key: [] for key in ("interfaces", *_ACCESS)})
        if HOST_POLICY in self._call("policy.getPolicies"):
            changed |= self._set("policy", HOST_POLICY, {"ports": [], "protocols": [], "rich_rules": []})
        for kind, names in (("Policy", set(_POLICIES)), ("Zone", {ZONE})):
            for name in names.intersection(self._call(f"config.get{kind}Names")):
                self._call(f"config.{kind.lower()}.remove", path=self._call(f"config.get{kind}ByName", name))
        return changed

    def ipv6_rpfilter(self) -> str:
        address = DBusAddress(_CONFIG, _NAME, "org.freedesktop.DBus.Properties")
        values = self._send(address, "GetAll", f"{_NAME}.config")
        mode: str = values.get("IPv6_rpfilter2", values["IPv6_rpfilter"])[1]
        return "strict" if mode == "yes" else mode

    def _create(self) -> None:
        if ZONE not in self._call("config.getZoneNames"):
            self._call("config.addZone2", ZONE, {"description": ("s", "Managed by antrea-agent.")})
        for name in _POLICIES.keys() - self._call("config.getPolicyNames"):
            ingress, egress, target = _POLICIES[name]
            zones = {"ingress_zones": ("as", [ingress]), "egress_zones": ("as", [egress])}
            self._call(
                "config.addPolicy", name, {**zones, "target": ("s", target), "priority": ("i", _PRIORITY)}
            )

    def _store(self, policy: Mapping[str, Any]) -> None:
        """Update the permanent settings of the host policy."""
        path = self._call("config.getPolicyByName", HOST_POLICY)
        present = _values(self._call("config.policy.getSettings", path=path))
        if changes := _changes(present, policy):
            self._call("config.policy.update", changes, path=path)

    def _reload(self) -> None:
        """Reload, and restore the runtime settings: one may keep SSH open, or an attacker out."""
        objects = {key: self._get(*key) for key in self._objects()}
        sets = {name: self._call("ipset.getIPSetSettings", name) for name in self._call("ipset.getIPSets")}
        direct = self._direct()
        self._call("reload")
        for key in objects.keys() & self._objects():
            with self._restoring(f"the runtime settings of the {' '.join(key)}"):
                self._restore_object(*key, objects[key])
        for name, (*_, options, entries) in sets.items():
            if options.get("timeout", "0") != "0":  # firewalld does not list its entries
                self._on_loss(f"the entries of the IP set {name}")
                continue
            with self._restoring(f"the entries of the IP set {name}"):
                if set(entries) != set(self._call("ipset.getEntries", name)):
                    self._call("ipset.setEntries", name, entries, types="sas")
        present = self._direct()
        changes = [("remove", *each) for each in reversed(present) if each not in direct]
        for verb, kind, item in changes + [("add", *each) for each in direct if each not in present]:
            with self._restoring("some direct rules"):
                self._call(f"direct.{verb}{kind}", *item, types=_DIRECT[kind])

    @contextmanager
    def _restoring(self, subject: str) -> Iterator[None]:
        """Report a refusal and continue, because a retry would not know the earlier settings."""
        try:
            yield
        except DBusErrorResponse as error:
            logger.warning("Failed to restore %s after reloading firewalld: %s", subject, error)
            self._on_loss(subject)

    def _restore_object(self, kind: str, name: str, before: Mapping[str, Any]) -> None:
        settings = {key: before.get(key, []) for key in _LISTS}
        settings |= {key: before.get(key, False) for key in _FLAGS}
        may_expire = _changes(self._get(kind, name), settings).keys() - _WITHOUT_TIMEOUT
        self._set(kind, name, settings)
        if may_expire:  # firewalld does not tell which settings have a timeout
            self._on_loss(f"any timeouts of the runtime settings in the {kind} {name}")

    def _direct(self) -> list[tuple[str, tuple[Any, ...]]]:
        """Return the kind and the arguments of each direct chain, rule and passthrough."""
        with suppress(DBusErrorResponse):  # the interface is deprecated
            return [(kind, item) for kind in _DIRECT for item in self._call(f"direct.getAll{kind}s")]
        return []

    def _objects(self) -> list[tuple[str, str]]:
        methods = {"zone": "zone.getZones", "policy": "policy.getPolicies"}
        return [(kind, name) for kind, method in methods.items() for name in self._call(method)]

    def _get(self, kind: str, name: str) -> dict[str, Any]:
        return _values(self._call(f"{kind}.get{_METHODS[kind]}", name))

    def _set(self, kind: str, name: str, settings: Mapping[str, Any]) -> bool:
        """Change the runtime settings that differ, and return whether there were any."""
        if changes := _changes(self._get(kind, name), settings):
            self._call(f"{kind}.set{_METHODS[kind]}", name, changes)
        return bool(changes)

    def _call(self, method: str, *arguments: object, path: str = "", types: str = "") -> Any:
        interface, _, member = f"{_NAME}.{method}".rpartition(".")
        path = path or (_CONFIG if method.startswith("config.") else _PATH)
        return self._send(DBusAddress(path, _NAME, interface), member, *arguments, types=types)

    def _send(self, address: DBusAddress, member: str, *arguments: object, types: str = "") -> Any:
        signature = types or "".join("s" if isinstance(each, str) else "a{sv}" for each in arguments)
        message = new_method_call(address, member, signature or None, arguments)
        message.header.flags |= MessageFlag.no_auto_start  # a stopped firewalld must stay stopped
        reply = unwrap_msg(self._connection.send_and_get_reply(message, timeout=TIMEOUT))
        return reply[0] if reply else None


def _host_policy(allowed: Allowed) -> dict[str, Any]:
    public = [port for port in allowed.ports if not port.nodes_only]
    policy: dict[str, Any] = {
        "ports": [(str(port.number), port.protocol) for port in public if port.number],
        "protocols": [port.protocol for port in public if not port.number],
    }
    if allowed.nodes is not None:
        policy["rich_rules"] = [
            f'rule family="ipv{cidr.version}" source address="{cidr}" '
            + (f'port port="{number}" protocol="{name}"' if number else f'protocol value="{name}"')
            + " accept"
            for name, number, nodes_only in allowed.ports
            if nodes_only
            for cidr in allowed.nodes
        ]
    return policy


def _values(variants: Mapping[str, tuple[str, Any]]) -> dict[str, Any]:
    return {key: value for key, (_, value) in variants.items()}


def _changes(present: Mapping[str, Any], settings: Mapping[str, Any]) -> dict[str, tuple[str, Any]]:
    """Return the settings that differ, as D-Bus variants."""
    return {
        key: (_LISTS.get(key, "b"), value)
        for key, value in settings.items()
        if (set(value) != set(present.get(key, ())) if key in _LISTS else value != present.get(key, False))
    }
