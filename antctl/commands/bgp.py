"""``antctl get bgppolicy``, ``bgppeers`` and ``bgproutes``: a Node's BGP state."""

from __future__ import annotations

from functools import partial
from typing import Any

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.output import decode, write
from antctl.output.table import render

COLUMNS = {
    "bgppolicy": {
        "NAME": "name",
        "ROUTER-ID": "routerID",
        "LOCAL-ASN": "localASN",
        "LISTEN-PORT": "listenPort",
        "CONFEDERATION-IDENTIFIER": "confederationIdentifier",
        "MEMBER-ASNs": "memberASNs",
    },
    "bgppeers": {"PEER": "peer", "ASN": "asn", "STATE": "state"},
    "bgproutes": {"ROUTE": "route", "TYPE": "type", "K8S-OBJ-REF": "k8sObjRef"},
}
ROUTE_TYPES = "EgressIP, NodeIPAMPodCIDR, ServiceClusterIP, ServiceExternalIP or ServiceLoadBalancerIP"


def build(spec: Spec, mode: Mode) -> click.Command:
    options = []
    if spec.name != "bgppolicy":
        options += [click.Option([f"--ipv{n}-only"], is_flag=True, help=f"only IPv{n}") for n in (4, 6)]
    if spec.name == "bgproutes":
        options.append(click.Option(["-T", "--type"], default="", help=f"only this type: {ROUTE_TYPES}"))
    return leaf(spec, mode, partial(run, spec.name), options=options)


def run(command: str, session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    return write(decode(session.get(f"/{command}", flags)), form, partial(table, COLUMNS[command]))


def table(columns: dict[str, str], response: Any) -> str:
    if not response:
        return "\n"
    records = response if isinstance(response, list) else [response]
    rows = [tuple(_cell(record.get(key, "")) for key in columns.values()) for record in records]
    return render(tuple(columns), rows, sort=True)


def _cell(value: object) -> str:
    return ",".join(map(str, value)) if isinstance(value, list) else str(value)
