"""aiohttp without the machine's public CAs and media types.

Its import reads the CAs twice, for requests that name no TLS context. Each of ours names one
(client/endpoint.py), and that reads them where it needs them. Python's own types do for what is served.
"""

from __future__ import annotations

import importlib
import mimetypes
import os


def load() -> None:
    """For a command, before anything else imports aiohttp."""
    mimetypes.knownfiles.clear()
    before = os.environ.get("SSL_CERT_FILE")
    os.environ["SSL_CERT_FILE"] = os.devnull
    try:
        importlib.import_module("aiohttp")
    finally:
        if before is None:
            del os.environ["SSL_CERT_FILE"]
        else:
            os.environ["SSL_CERT_FILE"] = before
