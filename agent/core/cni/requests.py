"""Decode and validate a CNI request: environment, CNI_ARGS and network configuration.

The configuration is written with Go's libraries, where ``null`` means absent and keys are case-insensitive
(containerd sends ``Servers``). Error messages that tools may match use the wording of Antrea v2.7.
"""

from __future__ import annotations

import re
from typing import Any

import msgspec

from agent.core.cni import v1beta1_pb2 as pb
from agent.core.cni.errors import (
    DECODING_FAILURE,
    INCOMPATIBLE_CNI_VERSION,
    INVALID_ENVIRONMENT_VARIABLES,
    UNSUPPORTED_FIELD,
    CNIError,
)
from apis.cni import SUPPORTED_VERSIONS

_DEFAULT_VERSION = "0.1.0"  # CNI specification: a configuration without cniVersion
_SINCE = {"CHECK": "0.4.0", "GC": "1.1.0", "STATUS": "1.1.0"}

_CONTAINER_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.\-]*")
_MAX_CONTAINER_ID = 255  # libcni sets no limit; a file name does
_MAX_IFNAME = 15


class _DNS(msgspec.Struct):
    nameservers: list[str] | None = None
    domain: str | None = None
    search: list[str] | None = None
    options: list[str] | None = None


class _IPAM(msgspec.Struct):
    type: str | None = None


class _RuntimeConfig(msgspec.Struct):
    dns: dict[str, list[str] | None] | None = None  # servers, searches, options


_Attachments = list[dict[str, Any]] | None | msgspec.UnsetType


class NetworkConfig(msgspec.Struct, rename="camel"):
    """The keys of the plugin's network configuration that have an effect."""

    cni_version: str | None = None
    name: str | None = None
    type: str | None = None
    mtu: int | None = None
    dns: _DNS | None = None
    ipam: _IPAM | None = None
    runtime_config: _RuntimeConfig | None = None
    prev_result: msgspec.Raw = msgspec.Raw()
    # The specification has had both names.
    valid_attachments: _Attachments = msgspec.field(name="cni.dev/valid-attachments", default=msgspec.UNSET)
    attachments: _Attachments = msgspec.field(name="cni.dev/attachments", default=msgspec.UNSET)

    @property
    def delegates_ipam(self) -> bool:
        """Whether this is another CNI plugin's configuration, with Antrea as its IPAM plugin."""
        return self.type != "antrea" and self.ipam is not None and self.ipam.type == "antrea"

    def known_attachments(self) -> set[tuple[str, str]] | None:
        """Return the runtime's valid (container ID, interface name) pairs for GC, or None if the key is
        absent. ``null`` is Go's empty list.
        """
        said = self.valid_attachments if self.valid_attachments is not msgspec.UNSET else self.attachments
        if said is msgspec.UNSET:
            return None
        return {(str(entry.get("containerID")), str(entry.get("ifname"))) for entry in said or ()}

    def dns_result(self) -> dict[str, Any]:
        """Return the result's ``dns``: the runtime's settings if given, else the configured ones."""
        asked = (self.runtime_config.dns if self.runtime_config else None) or {}
        runtime = {key.lower(): values for key, values in asked.items()}
        if runtime.get("servers") or runtime.get("searches"):
            dns = _DNS(runtime.get("servers"), None, runtime.get("searches"), runtime.get("options"))
        else:
            dns = self.dns or _DNS()
        return {key: value for key, value in msgspec.to_builtins(dns).items() if value}


_decode = msgspec.json.Decoder(NetworkConfig).decode


class Request(msgspec.Struct, frozen=True):
    """One CNI command. Pod fields are empty where the command has no pod (GC, STATUS)."""

    command: str
    container_id: str
    netns: str
    ifname: str
    config: NetworkConfig
    raw_config: bytes
    version: str
    pod: str = ""
    namespace: str = ""
    pod_uid: str = ""


def decode_request(
    command: str,
    message: pb.CniCmdRequest,
    netns_prefix: str = "",
    *,
    chained: bool = False,
    pools: bool = False,
) -> Request:
    """Decode and validate a request. If ``chained``, ``ipam`` is ignored. Raises CNIError.

    ``pools`` permits the IPAM type antrea.
    """
    args = message.cni_args
    try:
        config = _decode(args.network_configuration)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise CNIError(DECODING_FAILURE, f"Failed to decode network config: {error}") from error
    version = config.cni_version or _DEFAULT_VERSION
    if version not in SUPPORTED_VERSIONS:
        raise CNIError(
            INCOMPATIBLE_CNI_VERSION,
            f"Unsupported CNI version [{version}], supported versions {' '.join(SUPPORTED_VERSIONS)}",
        )
    since = _SINCE.get(command, "")
    if since and _version_key(version) < _version_key(since):
        raise CNIError(
            INCOMPATIBLE_CNI_VERSION,
            f"Config version {version} does not allow {command}, which came with {since}",
        )
    if config.delegates_ipam and not pools:
        raise CNIError(
            UNSUPPORTED_FIELD,
            f"Network configuration does not support type={config.type or ''}: "
            "the IPAM type antrea needs the feature gate AntreaIPAM",
        )
    if command in ("GC", "STATUS"):
        return Request(command, "", "", "", config, args.network_configuration, version)
    if config.type != "antrea" and not config.delegates_ipam:
        raise CNIError(UNSUPPORTED_FIELD, f"Network configuration does not support type={config.type or ''}")
    ipam = (config.ipam.type if config.ipam else None) or ""
    if not chained and ipam != "host-local" and not (pools and ipam == "antrea"):
        raise CNIError(UNSUPPORTED_FIELD, f"Network configuration does not support ipam/type={ipam}")
    _check_environment(command, args)
    pairs = _cni_args(args.args)
    if command != "DEL":
        for key in ("K8S_POD_NAME", "K8S_POD_NAMESPACE"):
            if not pairs.get(key):
                raise CNIError(DECODING_FAILURE, f"Failed to decode CNI_ARGS: {key} is missing")
    return Request(
        command,
        args.container_id,
        netns_prefix + args.netns if args.netns else "",
        args.ifname,
        config,
        args.network_configuration,
        version,
        pod=pairs.get("K8S_POD_NAME", ""),
        namespace=pairs.get("K8S_POD_NAMESPACE", ""),
        pod_uid=pairs.get("K8S_POD_UID", ""),
    )


def _check_environment(command: str, args: pb.CniCmdArgs) -> None:
    if len(args.container_id) > _MAX_CONTAINER_ID or not _CONTAINER_ID.fullmatch(args.container_id):
        raise CNIError(
            INVALID_ENVIRONMENT_VARIABLES,
            f"CNI_CONTAINERID is {args.container_id!r}, which is no container ID",
        )
    name = args.ifname
    if (
        not 0 < len(name.encode()) <= _MAX_IFNAME
        or name in (".", "..")
        or any(char in "/:" or char.isspace() or not char.isprintable() for char in name)
    ):
        raise CNIError(INVALID_ENVIRONMENT_VARIABLES, f"CNI_IFNAME is {name!r}, which is no interface name")
    if command != "DEL" and not args.netns.startswith("/"):
        raise CNIError(
            INVALID_ENVIRONMENT_VARIABLES, f"CNI_NETNS is {args.netns!r}, which is no absolute path"
        )
    if "\0" in args.netns:
        raise CNIError(INVALID_ENVIRONMENT_VARIABLES, "CNI_NETNS holds a NUL character")


def _cni_args(text: str) -> dict[str, str]:
    """Parse ``K=V;K=V``. Unknown keys are allowed: Kubernetes always sets IgnoreUnknown=1."""
    pairs = {}
    for part in text.split(";"):
        if not part:
            continue
        key, equals, value = part.partition("=")
        if not equals:
            raise CNIError(DECODING_FAILURE, f"Failed to decode CNI_ARGS: {part!r} is not KEY=VALUE")
        pairs[key] = value
    return pairs


def _version_key(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.split("."))
