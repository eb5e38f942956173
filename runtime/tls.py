"""Translate Go's names in tlsMinVersion and tlsCipherSuites to OpenSSL settings."""

from __future__ import annotations

import re
import ssl
from collections.abc import Sequence
from typing import Literal

from runtime import log
from runtime.errors import ConfigurationError

logger = log.get(__name__)

KeyType = Literal["ECDSA", "RSA"]

VERSIONS = {
    "VersionTLS10": ssl.TLSVersion.TLSv1_2,  # older ones are not offered any more
    "VersionTLS11": ssl.TLSVersion.TLSv1_2,
    "VersionTLS12": ssl.TLSVersion.TLSv1_2,
    "VersionTLS13": ssl.TLSVersion.TLSv1_3,
}

# Suites of TLS 1.3 cannot be chosen in Go either; naming them is allowed and changes nothing.
TLS13 = ("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256")

_NAME = re.compile(
    r"TLS_(?:(?P<exchange>ECDHE_(?:RSA|ECDSA))|RSA)_WITH_"
    r"(?P<cipher>AES_(?:128|256)_(?:GCM|CBC)|CHACHA20_POLY1305)(?:_(?P<digest>SHA|SHA256|SHA384))?"
)
# OpenSSL's names. The local library is not asked, because antctl validates for daemons on other machines.
_SERVED = re.compile(
    r"(ECDHE-(RSA|ECDSA)-)?AES(128-(GCM-SHA256|SHA256|SHA)|256-(GCM-SHA384|SHA))"
    r"|ECDHE-(RSA|ECDSA)-(AES256-SHA384|CHACHA20-POLY1305)|AES256-SHA256|AES128|AES256"
)
# Go accepts these broken suites, and hardening guides still list some of them. They are never served.
_OBSOLETE = re.compile(r"TLS_(ECDHE_RSA|ECDHE_ECDSA|RSA)_WITH_(RC4_128|3DES_EDE_CBC)_SHA")


def minimum_version(name: str, source: str) -> ssl.TLSVersion | None:
    """Parse tlsMinVersion, returning None for the default. Raises ConfigurationError."""
    if not name:
        return None
    if name not in VERSIONS:
        raise ConfigurationError(
            f"The value of tlsMinVersion in {source} is {name!r}: write one of {', '.join(VERSIONS)}."
        )
    return VERSIONS[name]


def cipher_suites(names: str, source: str) -> list[str]:
    """Translate a comma-separated tlsCipherSuites to OpenSSL names; empty means the default.

    Raises ConfigurationError for an unknown suite. RC4 and 3DES suites are skipped with a
    warning, provided that another TLS 1.2 suite remains.
    """
    found, obsolete = [], []
    for name in filter(None, (part.strip() for part in names.split(","))):
        if name in TLS13:
            continue
        if _OBSOLETE.fullmatch(name):
            obsolete.append(name)
            continue
        translated = _translate(name)
        if translated is None or not _SERVED.fullmatch(translated):
            raise ConfigurationError(
                f"tlsCipherSuites in {source} names {name!r}, which is no cipher suite that can be served: "
                "remove it or correct its spelling."
            )
        found.append(translated)
    if obsolete:
        problem = (
            f"tlsCipherSuites in {source} names insecure suites that are not served ({', '.join(obsolete)})"
        )
        if not found:
            raise ConfigurationError(f"{problem}: add an AES or ChaCha20 suite for TLS 1.2.")
        logger.warning("%s: remove them.", problem)
    return found


def required_key_type(suites: Sequence[str]) -> KeyType | None:
    """Return the type of key that a server needs for these OpenSSL suites; None if either type works."""
    types: set[KeyType] = {"ECDSA" if "ECDSA" in suite else "RSA" for suite in suites}
    return types.pop() if len(types) == 1 else None


def apply(context: ssl.SSLContext, minimum: ssl.TLSVersion | None, suites: Sequence[str]) -> None:
    if minimum is not None:
        context.minimum_version = minimum
    if suites:
        try:
            context.set_ciphers(":".join(suites))
        except ssl.SSLError as error:
            raise ConfigurationError(
                f"{ssl.OPENSSL_VERSION} offers none of the suites in tlsCipherSuites: add others."
            ) from error


def _translate(name: str) -> str | None:
    match = _NAME.fullmatch(name)
    if match is None:
        return None
    cipher = match["cipher"].replace("AES_", "AES").replace("_CBC", "").replace("_", "-")
    parts = [match["exchange"].replace("_", "-")] if match["exchange"] else []
    parts.append(cipher)
    if match["digest"] and "CHACHA20" not in cipher:
        parts.append(match["digest"])
    return "-".join(parts)
