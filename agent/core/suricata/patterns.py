"""Encode user-supplied server names, hosts, methods and paths for a rules file.

Special characters are escaped, to prevent injection into a signature. A leading or trailing ``*`` is a
wildcard (Antrea v2.7). In regular expressions (PCRE), quantifiers repeat only single characters, because a
repeated group uses memory for each repetition.
"""

from __future__ import annotations

import string
import warnings
from collections.abc import Iterable
from urllib.parse import quote

from agent.net.model import L7Protocol

_PLAIN = frozenset((string.ascii_letters + string.digits + "_-").encode())
_IN_URIS = _PLAIN | frozenset(b".~/?&=%")  # clients send the others as they are, or percent-encoded
_NAME = r"[\w.-]{0,255}"
_SLASH = r"\/|\x5c|%2f|%5c"
# Servers disagree on how to resolve "/public/../admin", so such a path matches no path pattern.
_NO_PARENT = rf"(?![^ ?]*(?i:(?:{_SLASH})(?:\.|%2e){{2}}(?:{_SLASH}|[ ?#\x3b]|%3b)))"


def server_names(names: Iterable[str]) -> str:
    return rf"^(?i:{'|'.join(map(_host, names))})\z"


def allow_list(allowed: Iterable[L7Protocol]) -> str:
    """Return HTTP entries for lua/allowlist.lua: "HOST METHOD PATH METHOD PATH ...," for each host."""
    by_host: dict[str, list[str]] = {}
    for each in allowed:
        host = _field(each.host.lower()) if each.host.strip("*") else ""
        by_host.setdefault(host, []).extend((quote(each.method), _field(each.path)))
    return "".join(f"{host} {' '.join(fields)}," for host, fields in by_host.items())


def _field(pattern: str) -> str:
    before, text, behind = _split(pattern)
    return "*" * before + quote(text) + "*" * behind


def requests(allowed: Iterable[L7Protocol]) -> str:
    """Return the expression for an HTTP/1 request line followed by its Host header. Deprecated."""
    warnings.warn("patterns.requests is deprecated: use allow_list", DeprecationWarning, stacklevel=2)
    return rf"{_requests(allowed)}\r\n"


def request_lines(allowed: Iterable[L7Protocol]) -> str:
    """Return the expression for the request line alone, ignoring host restrictions. Deprecated."""
    warnings.warn("patterns.request_lines is deprecated: use allow_list", DeprecationWarning, stacklevel=2)
    return rf"{_requests(each._replace(host='') for each in allowed)}\z"


def _requests(allowed: Iterable[L7Protocol]) -> str:
    by_host: dict[str, list[str]] = {}
    for protocol in allowed:
        method = _literal(protocol.method) or r"\S++"
        by_host.setdefault(protocol.host.lower(), []).append(f"{method} {_path(protocol.path)}")
    alternatives = "|".join(f"{_at(host)}(?:{'|'.join(lines)})" for host, lines in by_host.items())
    # Group 1 precedes each path, and matches the scheme and authority of a proxy request.
    before_path = rf"(?(DEFINE)((?:http:\/\/[^ \/?#]++)?+{_NO_PARENT}))"
    return rf"^{before_path}(?:{alternatives}) HTTP\/1\.[01]"


def _at(host: str) -> str:
    if not host.strip("*"):
        return ""
    return rf"(?=(?si).*?\nhost: {_host(host)}(?::\d+)?\r\n)"


def _host(pattern: str) -> str:
    before, text, behind = _split(pattern)
    return (_NAME if before else "") + _literal(text) + (_NAME if behind else "")


def _path(pattern: str) -> str:
    before, text, behind = _split(pattern)
    if not text:
        return r"\S++"
    found = "".join(
        _byte(byte) if byte in _IN_URIS else f"(?:{_byte(byte)}|(?i)%{byte:02x})" for byte in text.encode()
    )
    if before:  # stop at the query, or "/admin?.png" would match "*.png"
        found = rf"[^\s?#]*{found}"
    return rf"(?1)(?>{found}\S*)" if behind else f"(?1){found}"


def _split(pattern: str) -> tuple[bool, str, bool]:
    return pattern.startswith("*"), pattern.removeprefix("*").removesuffix("*"), pattern.endswith("*")


def _literal(text: str) -> str:
    return "".join(map(_byte, text.encode()))


def _byte(byte: int) -> str:
    return chr(byte) if byte in _PLAIN else rf"\x{byte:02x}"
