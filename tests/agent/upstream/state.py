"""Pieces of upstream Antrea's state on a Node: recordings, and what its source adds for optional features."""

from __future__ import annotations

import json
from pathlib import Path

from tests.support.ovs import SCHEMA

DATA = Path(__file__).parents[2] / "data"
RECORDED_IPTABLES = (DATA / "upstream-host/iptables").read_text()
DENIED_NODE_PORT = 9001
# A Node policy that drops TCP and UDP to that port.
NODE_POLICY = f"""\
*filter
:ANTREA-INPUT - [0:0]
:ANTREA-POL-INGRESS-RULES - [0:0]
:ANTREA-POL-RULE1 - [0:0]
-A INPUT -m comment --comment "Antrea: jump to Antrea input rules" -j ANTREA-INPUT
-A ANTREA-INPUT -m comment --comment "Antrea: jump to ingress NodeNetworkPolicy rules" \
-j ANTREA-POL-INGRESS-RULES
-A ANTREA-POL-INGRESS-RULES -j ANTREA-POL-RULE1
-A ANTREA-POL-RULE1 -p tcp --dport {DENIED_NODE_PORT} -j DROP
-A ANTREA-POL-RULE1 -p udp --dport {DENIED_NODE_PORT} -j DROP
COMMIT
"""


def restore_command(program: str, rules: str) -> str:
    """Return a shell command that adds the rules, and leaves the other chains and the policies alone."""
    lines = (line for line in rules.splitlines() if not line.endswith("ACCEPT [0:0]"))
    return "\n".join((f"{program}-restore --noflush <<'END'", *lines, "END", ""))


def write_newer_schema(path: Path) -> Path:
    """Write the installed schema with a new table, column and enum value, a larger set and a wider range."""
    schema = json.loads(Path(SCHEMA).read_text())
    del schema["cksum"]
    schema["version"] = "99.0.0"
    tables = schema["tables"]
    tables["Novelty"] = {"columns": {"name": {"type": "string"}}}
    reference = {"key": {"type": "uuid", "refTable": "Novelty"}, "min": 0, "max": 1}
    tables["Bridge"]["columns"]["novelty"] = {"type": reference}
    tables["Bridge"]["columns"]["protocols"]["type"]["key"]["enum"][1].append("OpenFlow99")
    tables["Flow_Table"]["columns"]["prefixes"]["type"]["max"] = 99
    tables["Port"]["columns"]["tag"]["type"]["key"]["maxInteger"] = 9999
    path.write_text(json.dumps(schema))
    return path
