"""Two OpenSSL settings that Python's ssl module does not expose, set through ctypes.

- ``accept_any`` requests a client certificate without verifying it in the handshake, as Kubernetes does. The
  authenticators verify it later, so a client with an unknown or expired certificate can still use its token.
- ``read_by_message`` keeps a burst of TLS key updates from blocking the event loop.

Both read a pointer from CPython's private structures. pyOpenSSL has a public API for them, but costs too
much. It gives each connection its own memory buffers, whereas tls.py shares one pair among thousands of
watches. Its contexts also cannot replace the ssl.SSLContext that ServingTLS and Listener offer to callers,
and every agent would have to load a second copy of OpenSSL.

Both settings are off unless the Python version is known and OpenSSL is linked dynamically. The handshake then
rejects certificates of unknown CAs, and key updates are not limited. Before adding a version to _KNOWN,
compare the two structures below with CPython's Modules/_ssl.c.
"""

from __future__ import annotations

import ctypes
import ssl
import sys
from functools import cache

_KNOWN = (3, 11) <= sys.version_info < (3, 15) and sys.implementation.name == "cpython"

_Callback = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)


_accept = _Callback(lambda _store, _argument: 1)  # lives as long as any context that calls it


@cache
def _openssl() -> ctypes.CDLL | None:
    """Load the ssl module's OpenSSL library; return None if the required functions are unavailable."""
    try:
        import _ssl

        library = ctypes.CDLL(_ssl.__file__)
        _ = library.SSL_CTX_set_cert_verify_callback, library.SSL_ctrl
    except (ImportError, AttributeError, OSError):
        return None
    return library


def accept_any(context: ssl.SSLContext) -> bool:
    """Make a server context request client certificates and accept any. Returns False if unsupported."""
    library = _openssl() if _KNOWN else None
    if library is None:
        return False
    set_callback = library.SSL_CTX_set_cert_verify_callback
    set_callback.argtypes = [ctypes.c_void_p, _Callback, ctypes.c_void_p]
    set_callback.restype = None
    # struct PySSLContext { PyObject_HEAD; SSL_CTX *ctx; … }
    pointer = ctypes.c_void_p.from_address(id(context) + object.__basicsize__).value
    if not pointer:
        return False
    set_callback(pointer, _accept, None)
    context.verify_mode = ssl.CERT_OPTIONAL
    return True


_SSL_CTRL_CLEAR_MODE, _SSL_MODE_AUTO_RETRY = 78, 4  # ssl.h


def native(tls: ssl.SSLObject) -> tuple[ctypes.CDLL, ctypes.c_void_p] | None:
    """Return the OpenSSL library and the connection's SSL pointer, or None if unsupported."""
    library = _openssl() if _KNOWN else None
    if library is None:
        return None
    # struct PySSLSocket { PyObject_HEAD; PyObject *Socket; SSL *ssl; … }
    behind = object.__basicsize__ + ctypes.sizeof(ctypes.c_void_p)
    pointer = ctypes.c_void_p.from_address(id(tls._sslobj) + behind).value  # type: ignore[attr-defined]
    return (library, ctypes.c_void_p(pointer)) if pointer else None


def read_by_message(tls: ssl.SSLObject) -> None:
    """Make reads raise SSLWantReadError after each non-data message, such as a key update.

    The ssl module sets SSL_MODE_AUTO_RETRY (SSL_CTX_set_mode(3)), with which OpenSSL processes all such
    messages in one call; 64 KiB of them take 0.2 s.
    """
    if (found := native(tls)) is not None:
        library, pointer = found
        library.SSL_ctrl(pointer, _SSL_CTRL_CLEAR_MODE, ctypes.c_long(_SSL_MODE_AUTO_RETRY), None)
