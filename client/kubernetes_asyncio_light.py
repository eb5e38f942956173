"""Load cluster configuration and credentials with kubernetes_asyncio, without its 700 generated models.

The library's package initializers import every API class and model. That costs 72 MB and most of a second,
and this project decodes raw bytes instead. So empty packages replace the three initializers while the
needed modules are imported. They are removed afterwards, so a full import still works.

If a release of the library has a layout with which this fails, the library is imported normally.
"""

from __future__ import annotations

import asyncio
import importlib
import importlib.machinery
import importlib.util
import logging
import ssl
import sys
import time
import types
import urllib.parse
import urllib.request
from contextlib import suppress
from functools import cache
from typing import Any

from client import kubeconfigfile
from client.endpoint import Endpoint, tls_context
from client.kubeconfig import acting_as, load_with_plugin, token_file
from runtime import log, syscalls
from runtime.errors import ConfigurationError

logger = log.get("client")

PACKAGES = ("kubernetes_asyncio", "kubernetes_asyncio.client", "kubernetes_asyncio.client.models")
RELOAD_SECONDS = 240.0  # auth provider tokens last an hour; refresh well before that


@cache
def modules() -> types.SimpleNamespace:
    """Import and return the library's modules ``configuration``, ``rest`` and ``config``."""
    library = _import()
    if sys.platform == "linux":
        with suppress(AttributeError):  # with another layout, the library uses its own temporary files
            library.config.kube_config.FileOrData._create_temp_file_with_content = staticmethod(_in_memory)
    return library


@cache
def _in_memory(content: bytes | str) -> str:
    """Return the path of an in-memory file for an inline certificate or key.

    The library's own files would remain in /tmp if the process were killed.
    """
    with open(syscalls.memfd_create("kubeconfig"), "wb", closefd=False) as file:
        file.write(content.encode() if isinstance(content, str) else content)
        return f"/proc/self/fd/{file.fileno()}"


def _import() -> types.SimpleNamespace:
    if PACKAGES[1] in sys.modules:  # the whole library is already imported
        return _collect()
    spec = importlib.util.find_spec(PACKAGES[0])
    if spec is None or not spec.submodule_search_locations:
        raise ConfigurationError(
            "The library kubernetes_asyncio is not installed: install antrea-py's dependencies."
        )
    try:
        return _import_without_models(next(iter(spec.submodule_search_locations)))
    except Exception as error:
        logger.warning("Importing all of kubernetes_asyncio, because its layout is unexpected: %s", error)
    for name in list(sys.modules):
        if name.startswith(f"{PACKAGES[0]}."):  # these modules refer to the empty packages
            del sys.modules[name]
    return _collect()


def _import_without_models(root: str) -> types.SimpleNamespace:
    stand_ins = {}
    for name in PACKAGES:
        stand_in = types.ModuleType(name)
        path = "/".join([root, *name.split(".")[1:]])
        stand_in.__path__ = [path]
        stand_in.__spec__ = importlib.machinery.ModuleSpec(name, None, is_package=True)
        stand_in.__spec__.submodule_search_locations = [path]
        stand_ins[name] = stand_in
    sys.modules.update(stand_ins)
    try:
        client = stand_ins[PACKAGES[1]]
        stand_ins[PACKAGES[0]].client = client  # type: ignore[attr-defined]
        client.models = stand_ins[PACKAGES[2]]  # type: ignore[attr-defined]
        configuration = importlib.import_module("kubernetes_asyncio.client.configuration")
        client.Configuration = configuration.Configuration  # type: ignore[attr-defined]
        client.rest = importlib.import_module("kubernetes_asyncio.client.rest")  # type: ignore[attr-defined]
        client.ApiClient = _api_client  # type: ignore[attr-defined]
        return _collect()
    finally:
        for name in PACKAGES:
            sys.modules.pop(name, None)


def _api_client(*arguments: Any, **named: Any) -> Any:
    """Stand in for the ApiClient that the loaders reference, importing the models only when called."""
    return importlib.import_module(PACKAGES[1]).ApiClient(*arguments, **named)


def _collect() -> types.SimpleNamespace:
    return types.SimpleNamespace(
        configuration=importlib.import_module("kubernetes_asyncio.client.configuration"),
        rest=importlib.import_module("kubernetes_asyncio.client.rest"),
        config=importlib.import_module("kubernetes_asyncio.config"),
    )


class _Credentials:
    """Returns a Configuration's authentication headers, reloading the kubeconfig periodically."""

    def __init__(self, configuration: Any, path: str | None, context: str | None) -> None:
        self._configuration = configuration
        self._path = path
        self._context = context
        self._loaded_at = time.monotonic()

    async def __call__(self) -> dict[str, str]:
        if self._path and time.monotonic() - self._loaded_at > RELOAD_SECONDS:
            self._loaded_at = time.monotonic()
            await _load(self._configuration, self._path, self._context)
        settings = await self._configuration.auth_settings()
        return {
            setting["key"].title(): setting["value"]
            for setting in settings.values()
            if setting["in"] == "header" and setting["value"]
        }


async def _load(configuration: Any, path: str | None, context: str | None) -> None:
    library = modules()
    try:
        if path:
            await library.config.load_kube_config_from_dict(
                config_dict=kubeconfigfile.read(path),
                context=context,
                client_configuration=configuration,
            )
        else:
            library.config.load_incluster_config(client_configuration=configuration)
    except (
        library.config.ConfigException,
        OSError,
        ValueError,
        KeyError,
        TypeError,
        AttributeError,
    ) as error:
        source = f"The kubeconfig {path}" if path else "The Pod's service account"
        raise ConfigurationError(f"{source} cannot be used: {error}") from error


async def load(path: str | None, context: str | None = None, server: str | None = None) -> Endpoint:
    """The endpoint of a kubeconfig, or of the Pod's service account; ``server`` replaces the URL.

    Raises ConfigurationError.
    """
    if path and (endpoint := await asyncio.to_thread(load_with_plugin, path, context, server)):
        endpoint.proxy = endpoint.proxy or _proxy_from_environment(endpoint.url)
        return endpoint
    library = modules()
    configuration = library.configuration.Configuration()
    # The library sets the logger "client", which this package also uses, to WARNING. Undo that.
    logging.getLogger("client").setLevel(logging.NOTSET)
    await _load(configuration, path, context)
    if server:
        configuration.host = server if "://" in server else f"https://{server}"
    return Endpoint(
        configuration.host,
        await asyncio.to_thread(_tls, configuration, path or "the Pod's service account"),
        server_name=configuration.tls_server_name,
        # The library reads a tokenFile only once, and ignores impersonation.
        headers=(token_file(path) if path else None) or _Credentials(configuration, path, context),
        acting_as=acting_as(path, context) if path else (),
        proxy=configuration.proxy or _proxy_from_environment(configuration.host),
    )


def _tls(configuration: Any, source: str) -> ssl.SSLContext:
    try:
        context = tls_context(ca_file=configuration.ssl_ca_cert, insecure=not configuration.verify_ssl)
        if configuration.cert_file:
            context.load_cert_chain(configuration.cert_file, configuration.key_file)
    except OSError as error:
        raise ConfigurationError(f"The certificates of {source} cannot be used: {error}") from error
    return context


def _proxy_from_environment(url: str) -> str | None:
    """Return the URL's proxy from HTTPS_PROXY and NO_PROXY. aiohttp supports only http:// proxies."""
    parts = urllib.parse.urlsplit(url)
    if parts.hostname is None or urllib.request.proxy_bypass(parts.hostname):
        return None
    proxy = urllib.request.getproxies().get(parts.scheme)
    return proxy if proxy and proxy.startswith("http://") else None
