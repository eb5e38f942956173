"""``antctl query endpoint``: which policies apply to a Pod, and which rules name it as the other end."""

from __future__ import annotations

from typing import Any

import click

from antctl.api.mode import Mode
from antctl.api.session import NOT_FOUND, Session
from antctl.cli import leaf
from antctl.cli.registry import Spec, in_pod
from antctl.errors import CommandError
from antctl.output import decode, write
from antctl.output.table import render

PATH = "/endpoint"


def build(spec: Spec, mode: Mode) -> click.Command:
    options = [
        click.Option(["-p", "--pod"], default="", metavar="NAME", help="the Pod, if no argument names it"),
        click.Option(
            ["-n", "--namespace"], default="", metavar="NAME", help="the Pod's Namespace; default: `default`"
        ),
    ]
    return leaf(spec, mode, run, options=options, argument="POD")


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    if names:
        namespace, _, pod = names[0].rpartition("/")
        flags = flags | {"pod": pod} | ({"namespace": namespace} if namespace else {})
    try:
        answer = session.get(PATH, flags)
    except CommandError as error:
        if session.mode.in_pod or NOT_FOUND not in str(error):
            raise
        # The Kubernetes API leads to the groups of the controller's API, and this is in none.
        where = in_pod("query endpoint …", "deploy/antrea-controller", "antrea-controller")
        raise CommandError(f"{error}\nOnly in the controller's Pod: {where}") from error
    return write(decode(answer), form, table)


def table(answer: dict[str, Any]) -> str:
    return "".join(_endpoint(endpoint) for endpoint in answer["endpoints"])


def _endpoint(endpoint: dict[str, Any]) -> str:
    policies = [_columns(policy) for policy in endpoint.get("policies", ())]
    return (
        f"Endpoint {endpoint.get('namespace') or 'default'}/{endpoint['name']}\n"
        + _section("Applied Policies on Endpoint:", ("Name", "Namespace", "UID"), policies)
        + _rules("Egress Rules Referencing Endpoint as Destination:", endpoint.get("egressdstrules", ()))
        + _rules("Ingress Rules Referencing Endpoint as Source:", endpoint.get("ingresssrcrules", ()))
    )


def _columns(policy: dict[str, str]) -> tuple[str, str, str]:
    return policy["name"], policy.get("namespace", ""), policy["uid"]


def _rules(title: str, rules: Any) -> str:
    rows = []
    for rule in rules:
        name, namespace, uid = _columns(rule["policyref"])
        rows.append((name, namespace, str(rule.get("ruleindex", 0)), uid))
    return _section(title, ("Name", "Namespace", "Index", "UID"), rows)


def _section(title: str, header: tuple[str, ...], rows: list[Any]) -> str:
    return f"{title}\n{render(header, rows, sort=True)}\n" if rows else f"{title} None\n\n"
