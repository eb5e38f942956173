"""Deprecated. Use `client.kubernetes`, and import kubernetes_asyncio directly."""

import warnings
from types import SimpleNamespace

from kubernetes_asyncio import config
from kubernetes_asyncio.client import configuration, rest

from client.credentials import MAX_AGE
from client.kubernetes import load as load
from runtime import log

warnings.warn(f"{__name__} is deprecated; use client.kubernetes instead", DeprecationWarning, stacklevel=2)

logger = log.get("client")

PACKAGES = ("kubernetes_asyncio", "kubernetes_asyncio.client", "kubernetes_asyncio.client.models")
RELOAD_SECONDS = MAX_AGE


def modules() -> SimpleNamespace:
    """Return the library's modules ``configuration``, ``rest`` and ``config``."""
    return SimpleNamespace(configuration=configuration, rest=rest, config=config)
