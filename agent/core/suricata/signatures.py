"""Translate a layer 7 rule into the rules file of a Suricata tenant.

Suricata's TLS parser checks server names, and a connection passes for good after an allowed one.

HTTP is checked by the scripts in ``lua/``, which read the rule from the file's comment lines. Suricata's own
HTTP parser is made for detection, and cannot enforce an allow list: it recognizes a fixed set of methods,
takes other requests for bodies, pauses at a CONNECT, and reports only 512 irregularities per connection.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from urllib.parse import quote

from agent.core.suricata import patterns
from agent.net.model import L7Protocol

NOTHING = "drop tcp-pkt any any -> any any (dsize:<65535; noalert; sid:1;)\n"
MAX_SIGNATURE = 8000  # Suricata reads lines of 8192 bytes
MAX_HEAD = 65536  # bytes of a request line and its headers, enforced by lua/framing.lua

_REJECT = "rejectboth"
_SCRIPT = "lua:!inspect.lua;"
DECLARATIONS = f"drop tcp-pkt any any -> any any ({_SCRIPT} noalert; sid:1;)\n"  # see settings.IDLE_TENANT
_REJECTED, _IS_TLS = "flowint:verdict,==,1;", "flowint:verdict,==,2;"  # set by lua/connection.lua
# Suricata captures the resets that it sends, and must not answer them. ("flags:!R" would skip data packets.)
_NO_RESET = "tcp.hdr; byte_test:1,!&,4,13;"
_RULE_IN_ALERT = re.compile(r'(\(msg:"\w+ by \S+) [^"]*')
_TOO_LONG = (
    f"its l7Protocols do not fit into the {MAX_SIGNATURE} bytes of a Suricata signature; "
    "use fewer or shorter ones, or wildcards"
)

Signature = tuple[str, str, str]  # action, protocol, options


def signatures(policy: str, rule: str, allowed: Sequence[L7Protocol], logged: bool = False) -> str:
    """Return the text of the rules file. Raises ValueError if the rule is too large."""
    hosts = {each.host for each in allowed}
    if sum(map(len, hosts)) + sum(len(each.path) + 1 for each in allowed) > MAX_SIGNATURE:
        raise ValueError(_TOO_LONG)
    http = [each for each in allowed if each.name == "http"]
    names = [each.host for each in allowed if each.name == "tls"]
    flags = {"http": http, "any_http": L7Protocol("http") in http, "tls": names, "logged": logged}
    values = {"policy": _text(policy), "name": _text(rule), **{key: "yes" for key in flags if flags[key]}}
    found: list[Signature] = [
        # Suricata ignores a script that fails, so the verdict is "rejected" until the script has finished.
        ("alert", "tcp-pkt", "dsize:<65535; flowint:verdict,=,1; noalert;"),
        ("drop", "tcp-pkt", f"{_SCRIPT} noalert;"),
        (_REJECT, "tcp-pkt", f"{_REJECTED} {_NO_RESET} noalert;"),
    ]
    if http:
        values["allow_list"] = patterns.allow_list(http)
    if names:
        found += _tls(f"{_text(policy)} {_text(rule)}", names, logged)
    lines = [f'# {key} "{value}"\n' for key, value in values.items()]
    for sid, (action, protocol, options) in enumerate(found, 1):
        lines.append(f"{action} {protocol} any any -> any any ({options} sid:{sid};)\n")
    if max(map(len, lines)) > MAX_SIGNATURE:
        raise ValueError(_TOO_LONG)
    return "".join(lines)


def for_tenant(text: str, vlan: int) -> str:
    """Add a tenant's VLAN ID to its rules file as the revision, by which the Lua script finds the file."""
    return text.replace(_SCRIPT, f"{_SCRIPT} rev:{vlan};")


def from_tenant(text: str, vlan: int) -> str:
    """Undo ``for_tenant``."""
    return text.replace(f"{_SCRIPT} rev:{vlan};", _SCRIPT)


def without_rule(text: str) -> str:
    """Strip the comment lines that hold a rules file's HTTP allow list, so that it accepts no connection."""
    return "".join(line for line in text.splitlines(keepends=True) if not line.startswith("#"))


def needs_reload(loaded: str, text: str) -> bool:
    """Return whether Suricata must reload a tenant whose rules file changes from ``loaded`` to ``text``.

    The scripts read the comment lines for each request. A reload resets the tenant's HTTP connections, so a
    rule that allows HTTP keeps its former name in the alerts about server names.
    """
    if all('# http "yes"\n' in each for each in (loaded, text)):
        loaded, text = (_RULE_IN_ALERT.sub(r"\1", each) for each in (loaded, text))
    return without_rule(loaded) != without_rule(text)


def _tls(owner: str, names: Sequence[str], logged: bool) -> Iterator[Signature]:
    matches = "flow:to_server; ssl_state:client_hello;"
    if all(name.strip("*") for name in names):
        yield _REJECT, "tls", f'msg:"Reject by {owner}"; {matches}'
        matches = f'tls.sni; pcre:"/{patterns.server_names(names)}/O";'
    if logged:
        yield "alert", "tls", f'msg:"Allow by {owner}"; {matches}'
    yield "pass", "tls", f"{_IS_TLS} {matches}"


def _text(name: str) -> str:
    return quote(name, safe=":/")[:350]
