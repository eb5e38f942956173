"""Kubeconfigs for the members of a lab: the administrator, kubelet stand-ins, agents, the controller.

A user with groups gets a client certificate of the lab's CA; a service account gets a token that the API's
own key signs, valid as long as the account lives. Both need only the state directory, not a running API:

    write_user(state_dir, server, path, "system:node:n1", ["system:nodes"])
    write_service_account(state_dir, server, path, "kube-system", "antrea-agent", uid)
"""

from __future__ import annotations

import base64
import datetime
import pathlib
from collections.abc import Sequence
from typing import Any

from lab.api.access.tokens import TokenSigner
from lab.api.pki import ClusterKeys, write_private
from runtime import yamlwriting

LONG = 10 * 365 * 24 * 3600


def _b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def kubeconfig(
    server: str, ca: bytes, user: str, credentials: dict[str, Any], name: str = "antrea-lab"
) -> bytes:
    """Build a kubeconfig with embedded credentials. ``server`` is the URL."""
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": name, "cluster": {"server": server, "certificate-authority-data": _b64(ca)}}],
        "users": [{"name": user, "user": credentials}],
        "contexts": [{"name": name, "context": {"cluster": name, "user": user}}],
        "current-context": name,
    }
    return yamlwriting.dump(document).encode()


def _keys(state_dir: pathlib.Path) -> ClusterKeys:
    return ClusterKeys.ensure(pathlib.Path(state_dir) / "pki")


def write_admin(state_dir: pathlib.Path, server: str, path: pathlib.Path, name: str = "antrea-lab") -> None:
    """Write the administrator's kubeconfig with mode 0600."""
    keys = _keys(state_dir)
    write_private(path, kubeconfig(server, keys.authority.pem, "admin", {"token": keys.admin_token}, name))


def write_user(
    state_dir: pathlib.Path, server: str, path: pathlib.Path, user: str, groups: Sequence[str] = ()
) -> None:
    """Write a kubeconfig with a client certificate, for example for system:node:NAME in system:nodes."""
    keys = _keys(state_dir)
    certificate, key = keys.authority.issue(user, groups, valid=datetime.timedelta(seconds=LONG))
    credentials = {"client-certificate-data": _b64(certificate), "client-key-data": _b64(key)}
    write_private(path, kubeconfig(server, keys.authority.pem, user, credentials))


def write_service_account(
    state_dir: pathlib.Path,
    server: str,
    path: pathlib.Path,
    namespace: str,
    name: str,
    uid: str,
    node: str = "",
) -> None:
    """Write a kubeconfig with a token for the existing ServiceAccount with this ``uid``.

    ``node`` sets the token's Node claim.
    """
    keys = _keys(state_dir)
    bound = {"kind": "Node", "name": node, "uid": ""} if node else None
    token = TokenSigner(keys.service_accounts).issue(namespace, name, uid, seconds=LONG, bound=bound)
    write_private(path, kubeconfig(server, keys.authority.pem, name, {"token": token}))
