"""Read and write the ClusterSetJoinConfig file. All functions raise CommandError."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeVar
from urllib.parse import urlsplit

import msgspec
from msgspec import field

from antctl.api.session import with_scheme
from antctl.errors import CommandError
from antctl.kube.client import Object, name_of
from antctl.kube.manifests import to_yaml
from antctl.multicluster import files, tokens
from apis.multicluster.names import is_dns_label

_T = TypeVar("_T")
_TYPE = {"apiVersion": "multicluster.antrea.io/v1alpha1", "kind": "ClusterSetJoinConfig"}
_OPTIONAL_KEYS = ("clusterID", "namespace", "tokenSecretName", "tokenSecretFile")


class JoinConfig(msgspec.Struct, frozen=True, rename="camel", forbid_unknown_fields=True):
    """The attributes are named after the flags of ``antctl mc join``."""

    clusterset: str = field(name="clusterSetID", default="")
    clusterid: str = field(name="clusterID", default="")
    namespace: str = "kube-system"
    leader_clusterid: str = field(name="leaderClusterID", default="")
    leader_namespace: str = ""
    leader_apiserver: str = field(name="leaderAPIServer", default="")
    token_secret_name: str = ""
    token_secret_file: str = ""


class _Metadata(msgspec.Struct):
    name: str


class TokenSecret(msgspec.Struct, rename="camel"):
    metadata: _Metadata
    data: dict[str, bytes] = {}
    string_data: dict[str, str] = {}


def render(cluster_set: Object, server: str, secret: Object | None = None, cluster_id: str = "") -> str:
    """Return the file for a leader's ClusterSet, optionally with one member's token and ID."""
    config = _TYPE | {
        "clusterSetID": name_of(cluster_set),
        "leaderClusterID": cluster_set["spec"]["leaders"][0]["clusterID"],
        "leaderNamespace": cluster_set["metadata"]["namespace"],
        "leaderAPIServer": server,
    }
    if cluster_id:
        config["clusterID"] = cluster_id
    text = (
        "---\n" + to_yaml([config]) + "".join(f'#{key}: ""\n' for key in _OPTIONAL_KEYS if key not in config)
    )
    return f"{text}---\n{to_yaml([tokens.member_copy(secret)])}" if secret else text


def load(path: str, flags: Mapping[str, str]) -> tuple[JoinConfig, TokenSecret | None]:
    """Combine the file, if any, with the flags, which take precedence.

    The Secret is None if the configuration names an existing one.
    """
    documents = files.read_objects(path) if path else [_TYPE]
    settings = next((each for each in documents if _TYPE.items() <= each.items()), None)
    if settings is None:
        raise CommandError(
            f"unknown apiVersion or kind in config: {path}; create it with antctl mc get joinconfig"
        )
    given = {key: value for key, value in settings.items() if key not in _TYPE and value not in ("", None)}
    config = msgspec.structs.replace(
        _convert(given, JoinConfig, path), **{k: v for k, v in flags.items() if v}
    )
    _validate(config)
    if config.token_secret_name:
        return config, None
    if config.token_secret_file:
        path = config.token_secret_file
        documents = files.read_objects(path)
    secrets = [each for each in documents if each["kind"] == "Secret"]
    if len(secrets) != 1:
        raise CommandError(
            "exactly one member token Secret must be provided: use --token-secret-name, --token-secret-file, "
            "or a file from antctl mc get joinconfig --member-token"
        )
    return config, parse_secret(secrets[0], path)


def parse_secret(document: Object, source: str) -> TokenSecret:
    secret = _convert(document, TokenSecret, source)
    secret.data |= {key: value.encode() for key, value in secret.string_data.items()}
    for key in ("token", "ca.crt"):
        if not secret.data.get(key):
            raise CommandError(
                f"{source}: the Secret has no {key}; create it with antctl mc create membertoken"
            )
    return secret


def _convert(document: Object, shape: type[_T], source: str) -> _T:
    try:
        return msgspec.convert(document, shape)
    except msgspec.ValidationError as error:
        raise CommandError(f"{source} is invalid: {error}") from error


def _validate(config: JoinConfig) -> None:
    for value, subject in (
        (config.leader_clusterid, "ClusterID of leader cluster"),
        (config.leader_apiserver, "API server of the leader cluster"),
        (config.leader_namespace, "leader cluster Namespace"),
        (config.clusterset, "ClusterSet ID"),
        (config.clusterid, "ClusterID of member cluster"),
    ):
        if not value:
            raise CommandError(f"{subject} must be provided")
    tokens.check_cluster_id(config.clusterid)
    for namespace in (config.namespace, config.leader_namespace):
        if not is_dns_label(namespace):
            raise CommandError(
                f"invalid Namespace {namespace[:100]!r}: use up to 63 lowercase letters, digits and hyphens"
            )
    if not _is_https(with_scheme(config.leader_apiserver)):
        raise CommandError(
            f"the leader's API server {config.leader_apiserver[:200]!r} is invalid: write https://HOST:PORT"
        )


def _is_https(url: str) -> bool:
    try:
        parts = urlsplit(url)
        has_address = bool((parts.hostname or "").encode("idna")) and parts.port != 0
    except ValueError:
        return False
    return parts.scheme == "https" and has_address and url.isprintable() and " " not in url
