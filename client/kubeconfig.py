"""Build an Endpoint from a kubeconfig or a Pod's service account.

This module handles tokens, token files, client certificates and basic authentication. client.execplugin runs
exec plugins, and client.authproviders handles auth providers.
"""

from __future__ import annotations

import base64
import os
import ssl
import warnings
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

from client.endpoint import (
    Endpoint,
    Headers,
    TokenFile,
    basic,
    bearer,
    checked_token,
    no_headers,
    tls_context,
)
from client.kubeconfigfile import read
from runtime import memoryfile, userfiles
from runtime.errors import ConfigurationError
from runtime.userfiles import UserFileError

_HEADER_NAME = "!#$&'*+-.^_`|~"  # left unescaped, like letters and digits
_OTHER_CREDENTIALS = ("token", "tokenFile", "username", "exec", "auth-provider")
_AUTH_PROVIDERS = ("oidc", "gcp")
SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")


async def load(path: str | None = None, context: str | None = None, server: str | None = None) -> Endpoint:
    """The endpoint of a kubeconfig, or of the Pod's service account where no file is named.

    ``server`` replaces the server's URL (kubeAPIServerOverride, ``antctl -s``).
    Raises ConfigurationError.
    """
    if not path:
        return in_cluster(server)
    found = load_simple(path, context, server)
    if found is not None:
        return found
    import asyncio  # most of antctl's commands start without it

    endpoint = await asyncio.to_thread(load_blocking, path, context, server)
    endpoint.proxy = endpoint.proxy or proxy_from_environment(endpoint.url)
    return endpoint


def load_simple(path: str, context: str | None = None, server: str | None = None) -> Endpoint | None:
    """Load a kubeconfig synchronously. Return None if its user needs an exec plugin or auth provider."""
    document = read(path)
    user = _user(document, context, path)
    if "exec" in user or "auth-provider" in user:
        return None
    return from_document(document, path, context, server)


def load_blocking(
    path: str, context: str | None = None, server: str | None = None, **options: Any
) -> Endpoint:
    """Load any kubeconfig. Blocks while an exec plugin or auth provider runs. Raises ConfigurationError.

    ``options`` are passed to ExecPlugin or AuthProvider.
    """
    document = read(path)
    user = _user(document, context, path)
    endpoint = from_document(document, path, context, server)
    provider, _ = _auth_provider(user, path)
    if provider in _AUTH_PROVIDERS:
        from client.authproviders import AuthProvider

        chosen = context or document["current-context"]  # the user may switch contexts before a renewal
        endpoint.headers = AuthProvider(
            provider, lambda: _auth_provider(_user(read(path), chosen, path), path)[1], path, **options
        )
    elif _uses_exec_plugin(user):
        _use_exec_plugin(endpoint, user["exec"], _cluster(document, context, path), path, **options)
    elif provider and endpoint.headers is no_headers and not _data(user, "client-key", path):
        raise ConfigurationError(
            f"The kubeconfig {path} has the unsupported auth-provider {provider!r}: use an exec plugin."
        )
    return endpoint


def proxy_from_environment(url: str) -> str | None:
    """Return the URL's proxy from HTTPS_PROXY and NO_PROXY. aiohttp supports only http:// proxies."""
    import urllib.request

    parts = urlsplit(url)
    if parts.hostname is None or urllib.request.proxy_bypass(parts.hostname):
        return None
    proxy = urllib.request.getproxies().get(parts.scheme)
    return proxy if proxy and proxy.startswith("http://") else None


def _auth_provider(user: dict[str, Any], path: str) -> tuple[str, dict[str, Any]]:
    """Return the name and the config of a user's auth provider. Both are empty if it has none."""
    provider = user.get("auth-provider") or {}
    if not isinstance(provider, dict) or not isinstance(provider.get("config") or {}, dict):
        raise ConfigurationError(
            f"The auth-provider of the kubeconfig {path}, or its config, is not a mapping: correct users."
        )
    return str(provider.get("name") or ""), provider.get("config") or {}


def _uses_exec_plugin(user: dict[str, Any]) -> bool:
    return bool(user.get("exec")) and not user.get("token") and not user.get("tokenFile")


def _use_exec_plugin(
    endpoint: Endpoint, spec: object, cluster: dict[str, Any], path: str, **options: Any
) -> None:
    from client.execplugin import ExecPlugin

    ca = _data(cluster, "certificate-authority", path)

    def use_certificate(pem: str) -> None:
        tls = _trust(ca, cluster, path)  # a new context, so that pooled connections are not reused
        with memoryfile.temporary_path(pem.encode()) as file:
            tls.load_cert_chain(file)
        endpoint.tls = tls

    endpoint.headers = ExecPlugin(spec, _cluster_info(cluster, ca), path, use_certificate, **options)


def _cluster_info(cluster: dict[str, Any], ca: str | None) -> dict[str, Any]:
    """Describe the cluster to an exec plugin that sets provideClusterInfo."""
    keys = ("server", "tls-server-name", "insecure-skip-tls-verify", "proxy-url")
    info = {key: cluster[key] for key in keys if key in cluster}
    if ca:
        info["certificate-authority-data"] = base64.b64encode(ca.encode()).decode()
    for entry in cluster.get("extensions") or ():
        if isinstance(entry, dict) and entry.get("name") == "client.authentication.k8s.io/exec":
            info["config"] = entry.get("extension")
    return info


def cluster_name(path: str, context: str | None = None) -> str:
    """Return the cluster name of a kubeconfig context. Raises ConfigurationError."""
    return str(_context(read(path), context, path).get("cluster", ""))


def namespace(path: str, context: str | None = None) -> str:
    """Return the default Namespace of a kubeconfig context. Raises ConfigurationError."""
    return str(_context(read(path), context, path).get("namespace") or "default")


def present_certificate(path: str, tls: ssl.SSLContext, context: str | None = None) -> None:
    """Load the user's client certificate, if any, into another TLS context. Raises ConfigurationError."""
    _load_certificate(tls, _user(read(path), context, path), path)


def _trust(ca: str | None, cluster: dict[str, Any], path: str) -> ssl.SSLContext:
    insecure = str(cluster.get("insecure-skip-tls-verify")).lower() == "true"  # it may be a quoted "false"
    if ca == "" and not insecure:  # the system's CAs must not replace it
        raise ConfigurationError(f"The certificate-authority of the kubeconfig {path} is empty: restore it.")
    try:
        return tls_context(ca_data=ca, insecure=insecure)
    except (ssl.SSLError, ValueError) as error:
        raise ConfigurationError(
            f"The certificate-authority of the kubeconfig {path} is no certificate: {error}."
        ) from error


def in_cluster(server: str | None = None, directory: Path | None = None) -> Endpoint:
    directory = directory or SERVICE_ACCOUNT
    host, port = os.environ.get("KUBERNETES_SERVICE_HOST"), os.environ.get("KUBERNETES_SERVICE_PORT")
    if not server:
        if not host or not port:
            raise ConfigurationError(
                "No kubeconfig is named, and this is no Pod (KUBERNETES_SERVICE_HOST and "
                "KUBERNETES_SERVICE_PORT are not set): name a kubeconfig."
            )
        server = f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"
    ca = directory / "ca.crt"
    if not ca.exists():
        raise ConfigurationError(f"The service account's CA {ca} is missing: mount the service account.")
    try:
        tls = tls_context(ca_file=str(ca))
    except OSError as error:
        raise ConfigurationError(
            f"The service account's CA {ca} cannot be used: {error}. Check the ConfigMap kube-root-ca.crt."
        ) from error
    return Endpoint(_url(server), tls, headers=TokenFile(directory / "token"))


def from_document(
    document: dict[str, Any], path: str, context: str | None = None, server: str | None = None
) -> Endpoint:
    """The endpoint of a kubeconfig's (current) context. ``path`` names it in errors."""
    cluster = _cluster(document, context, path)
    user = _user(document, context, path)
    url = _url(server or cluster.get("server") or _missing(path, "the cluster's server"))
    tls = None
    if url.startswith("https://"):
        ca = _data(cluster, "certificate-authority", path)
        tls = _trust(ca, cluster, path)
        _load_certificate(tls, user, path)
    return Endpoint(
        url,
        tls,
        server_name=cluster.get("tls-server-name") or None,
        headers=_headers(user, path),
        acting_as=_acting_as(user, path),
        proxy=cluster.get("proxy-url") or None,
    )


def _headers(user: dict[str, Any], path: str) -> Headers:
    if user.get("token"):
        return bearer(checked_token(str(user["token"]), f"the kubeconfig {path}"))
    if user.get("tokenFile"):
        return TokenFile(str(user["tokenFile"]))
    if user.get("username"):
        return basic(str(user["username"]), str(user.get("password", "")))
    return no_headers


def _acting_as(user: dict[str, Any], path: str) -> tuple[tuple[str, str], ...]:
    """Convert a user's ``as*`` keys to impersonation headers, as kubectl does."""
    groups, extra = user.get("as-groups") or [], user.get("as-user-extra") or {}
    if not isinstance(groups, list) or not isinstance(extra, dict):
        raise ConfigurationError(
            f"The kubeconfig {path} has as-groups or as-user-extra in another form than a list of names and "
            "a mapping to lists: correct users."
        )
    found = [("Impersonate-Uid", str(user["as-uid"]))] if user.get("as-uid") else []
    found += [("Impersonate-Group", str(group)) for group in groups]
    for key, values in extra.items():
        name = f"Impersonate-Extra-{quote(str(key), safe=_HEADER_NAME)}"
        found += [(name, str(value)) for value in (values if isinstance(values, list) else [values])]
    if user.get("as"):
        return (("Impersonate-User", str(user["as"])), *found)
    if found:
        raise ConfigurationError(
            f"The kubeconfig {path} sets as-groups, as-uid or as-user-extra without a user: add `as`."
        )
    return ()


def _context(document: dict[str, Any], name: str | None, path: str) -> dict[str, Any]:
    wanted = name or document.get("current-context")
    if not wanted:
        raise ConfigurationError(f"The kubeconfig {path} has no current-context: set one.")
    return _named(document, "contexts", wanted, "context", path)


def _cluster(document: dict[str, Any], context: str | None, path: str) -> dict[str, Any]:
    return _named(document, "clusters", _context(document, context, path).get("cluster", ""), "cluster", path)


def _user(document: dict[str, Any], context: str | None, path: str) -> dict[str, Any]:
    name = _context(document, context, path).get("user")
    return _named(document, "users", name, "user", path) if name else {}


def _named(document: dict[str, Any], plural: str, name: str, singular: str, path: str) -> dict[str, Any]:
    for entry in document.get(plural) or ():
        if isinstance(entry, dict) and entry.get("name") == name:
            value = entry.get(singular) or {}
            if isinstance(value, dict):
                return value
    raise ConfigurationError(f"The kubeconfig {path} has no {singular} named {name!r}: correct {plural}.")


def _missing(path: str, what: str) -> str:
    raise ConfigurationError(f"The kubeconfig {path} does not say {what}.")


def _url(server: str) -> str:
    return server if "://" in server else f"https://{server}"


def _data(entry: dict[str, Any], key: str, path: str) -> str | None:
    """Return a kubeconfig's certificate or key as PEM, from its inline base64 data or its file."""
    try:
        if entry.get(f"{key}-data"):
            text = "".join(str(entry[f"{key}-data"]).split())
            return base64.b64decode(text, validate=True).decode("utf-8-sig", "replace")
        if entry.get(key):
            return userfiles.read(str(entry[key]))
    except (ValueError, UserFileError) as error:
        raise ConfigurationError(f"The {key} of the kubeconfig {path} cannot be read: {error}.") from error
    return None


def _load_certificate(tls: ssl.SSLContext, user: dict[str, Any], path: str) -> None:
    certificate, key = _data(user, "client-certificate", path), _data(user, "client-key", path)
    if certificate and not key and "PRIVATE KEY-----" in certificate:
        key = certificate  # one file has both
    if certificate and not key and not any(map(user.get, _OTHER_CREDENTIALS)):
        raise ConfigurationError(
            f"The kubeconfig {path} has a client certificate without its key: add client-key or "
            "client-key-data."
        )
    if not certificate or not key:
        return
    pem = key if key == certificate else f"{certificate}\n{key}"
    with memoryfile.temporary_path(pem.encode()) as file:
        try:
            tls.load_cert_chain(file)
        except OSError as error:
            if "ENCRYPTED" in key:  # OpenSSL has already prompted, if there is a terminal
                raise ConfigurationError(
                    f"The client key of the kubeconfig {path} is encrypted, and its passphrase was not "
                    "given: decrypt it with `openssl pkey`."
                ) from error
            raise ConfigurationError(
                f"The client certificate and key of the kubeconfig {path} do not load: {error}."
            ) from error


def load_with_plugin(
    path: str, context: str | None = None, server: str | None = None, **options: Any
) -> Endpoint | None:
    """Deprecated. Like `load_blocking`, but return None unless an exec plugin authenticates the user."""
    _warn_deprecated("load_with_plugin")
    user = _user(read(path), context, path)
    if user.get("auth-provider") or not _uses_exec_plugin(user):
        return None
    return load_blocking(path, context, server, **options)


def cluster_tls(path: str, context: str | None = None) -> ssl.SSLContext:
    """Deprecated. Return a TLS context that verifies the kubeconfig's cluster."""
    _warn_deprecated("cluster_tls")
    cluster = _cluster(read(path), context, path)
    ca = _data(cluster, "certificate-authority", path)
    return _trust(ca, cluster, path)


def acting_as(path: str, context: str | None = None) -> tuple[tuple[str, str], ...]:
    """Deprecated. Return the impersonation headers of a kubeconfig's user. Raises ConfigurationError."""
    _warn_deprecated("acting_as")
    return _acting_as(_user(read(path), context, path), path)


def token_file(path: str) -> TokenFile | None:
    """Deprecated. The tokenFile of the kubeconfig's current user, if that is how it authenticates."""
    _warn_deprecated("token_file")
    user = _user(read(path), None, path)
    if user.get("token") or not user.get("tokenFile"):
        return None
    return TokenFile(str(user["tokenFile"]))


def _warn_deprecated(name: str) -> None:
    warnings.warn(f"kubeconfig.{name} is deprecated: use load_blocking", DeprecationWarning, stacklevel=3)
