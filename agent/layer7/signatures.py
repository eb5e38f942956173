"""A layer 7 rule as Suricata's signatures.

HTTP has no signature that passes, because that would end the inspection of the connection with its first
allowed request. Each request that fits none of the rule's alternatives is rejected instead, and so is what
Suricata cannot read as requests. TLS passes for good once the client has named an allowed server.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from urllib.parse import quote

from agent.layer7 import patterns
from agent.model import L7Protocol

NOTHING = "drop tcp-pkt any any -> any any (dsize:<65535; noalert; sid:1;)\n"
MAX_SIGNATURE = 8000  # Suricata reads lines of 8192 bytes
MAX_HEAD = 65536  # of a request; bounds the work of the expressions

# After these, the server may see other requests than Suricata does.
_AMBIGUITIES = (
    "request_body_unexpected",
    "request_line_invalid",
    "request_line_incomplete",
    "request_field_missing_colon",
    "request_field_too_long",
    "request_header_invalid",
    "invalid_request_field_folding",
    "invalid_request_chunk_len",
    "invalid_transfer_encoding_value_in_request",
    "invalid_content_length_field_in_request",
    "duplicate_content_length_field_in_request",
    "host_header_ambiguous",
    "too_many_warnings",
)
_REJECT = "rejectboth"
_EXPECTED = "flowbits:set,expected; noalert;"
_TOO_LONG = (
    f"its l7Protocols do not fit into the {MAX_SIGNATURE} bytes of a signature of Suricata's; "
    "use fewer or shorter ones, or wildcards"
)

Signature = tuple[str, str, str]  # action, protocol, options


def signatures(policy: str, rule: str, allowed: Sequence[L7Protocol], logged: bool = False) -> str:
    """A file of rules. Raises ValueError for more than Suricata can take."""
    hosts = {each.host for each in allowed}
    if sum(map(len, hosts)) + sum(len(each.path) + 1 for each in allowed) > MAX_SIGNATURE:
        raise ValueError(_TOO_LONG)
    found: list[Signature] = [(_REJECT, "tcp-pkt", "dsize:>0; flowbits:isnotset,expected;")]
    if http := [each for each in allowed if each.name == "http"]:
        found += _http(http, logged)
    if names := [each.host for each in allowed if each.name == "tls"]:
        found += _tls(names, logged)
    lines = [
        f'{action} {protocol} any any -> any any (msg:"{"Reject" if action == _REJECT else "Allow"} by '
        f'{_text(policy)} {_text(rule)}"; {options} sid:{sid};)\n'
        for sid, (action, protocol, options) in enumerate(found, 1)
    ]
    if max(map(len, lines)) > MAX_SIGNATURE:
        raise ValueError(_TOO_LONG)
    return "".join(lines)


def _http(allowed: Sequence[L7Protocol], logged: bool) -> Iterator[Signature]:
    yield "alert", "http1", _EXPECTED
    heads = patterns.requests(allowed)
    if logged:
        yield "alert", "http1", f'flow:to_server; http.start; pcre:"/{heads}/O";'
    if L7Protocol("http") in allowed:
        yield "alert", "http2", _EXPECTED
        return
    yield _REJECT, "http1", f'flow:to_server; http.start; pcre:!"/{heads}/O";'
    yield _REJECT, "http1", f"flow:to_server; http.start; bsize:>{MAX_HEAD};"
    yield _REJECT, "http2", "dsize:>0;"  # after an upgrade
    for event in _AMBIGUITIES:
        yield _REJECT, "http1", f"app-layer-event:http.{event};"
    lengths = (f'content:"|0a|{name}|0d|"; nocase;' for name in ("content-length", "transfer-encoding"))
    yield _REJECT, "http1", f"flow:to_server; http.header_names; {' '.join(lengths)}"
    # Some servers take the end of the stream for the end of the headers, which Suricata would wait for.
    yield (
        _REJECT,
        "http1",
        f'flow:to_server; http.request_line; pcre:!"/{patterns.request_lines(allowed)}/O";',
    )
    yield "alert", "http1", "flow:to_server; http.request_line; bsize:>0; flowbits:set,unfinished; noalert;"
    yield "alert", "http1", "flow:to_server; http.start; bsize:>0; flowbits:unset,unfinished; noalert;"
    yield "alert", "tcp-pkt", "flow:to_server; flags:F+; flowbits:set,ended; noalert;"
    yield _REJECT, "tcp-pkt", "flowbits:isset,ended; flowbits:isset,unfinished;"


def _tls(names: Sequence[str], logged: bool) -> Iterator[Signature]:
    yield "alert", "tls", _EXPECTED
    fits = "flow:to_server; ssl_state:client_hello;"
    if all(name.strip("*") for name in names):
        yield _REJECT, "tls", fits
        fits = f'tls.sni; pcre:"/{patterns.server_names(names)}/O";'
    if logged:
        yield "alert", "tls", fits
    yield "pass", "tls", fits
    yield _REJECT, "tls", "flow:to_client; dsize:>0;"


def _text(name: str) -> str:
    return quote(name, safe=":/")[:350]
