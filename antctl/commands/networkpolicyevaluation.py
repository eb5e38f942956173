"""``antctl query networkpolicyevaluation``: which rule decides about the traffic from one Pod to another."""

from __future__ import annotations

from typing import Any

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.connections import arguments
from antctl.errors import CommandError
from antctl.output import decode, write
from antctl.output.table import render

API_VERSION = "controlplane.antrea.io/v1beta2"
PATH = f"/apis/{API_VERSION}/networkpolicyevaluation"
HEADER = ("NAME", "NAMESPACE", "POLICY-TYPE", "RULE-INDEX", "DIRECTION", "ACTION")
ISOLATION = 2**31 - 1  # the index of no rule: the policy isolates the Pod, and nothing lets this traffic pass


def build(spec: Spec, mode: Mode) -> click.Command:
    options = [
        click.Option(["-S", "--source"], default="", metavar="[NAMESPACE/]POD", help="the source Pod"),
        click.Option(
            ["-D", "--destination"], default="", metavar="[NAMESPACE/]POD", help="the destination Pod"
        ),
        arguments.namespace_option(),
    ]
    return leaf(spec, mode, run, options=options, argument="SRC DST")


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    resolved = arguments.to_flags(session, flags, names)
    if resolved.keys() & {"flow", arguments.SERVICE}:
        raise CommandError("this query ignores ports and Services: use antctl explain SRC DST:PORT")
    pods = {end: _pod(resolved.get(end, ""), resolved["namespace"]) for end in ("source", "destination")}
    if None in pods.values():
        given = " ".join(f"{end}:{flags[end]}" for end in sorted(flags))
        raise CommandError(f"missing entities for NetworkPolicyEvaluation request: map[{given}]")
    request = {end: {"pod": pod} for end, pod in pods.items()}
    body = {"apiVersion": API_VERSION, "kind": "NetworkPolicyEvaluation", "request": request}
    return write(decode(session.resource(PATH, body=body)), form, table)


def _pod(text: str, namespace: str) -> dict[str, str] | None:
    """Parse a Pod given as ``name`` or ``namespace/name``. Return None if it is invalid."""
    parts = text.split("/")
    if len(parts) > 2 or not parts[-1]:
        return None
    return {"name": parts[-1], "namespace": parts[0] if len(parts) == 2 else namespace}


def table(answer: dict[str, Any]) -> str:
    response = answer.get("response")
    if response is None:
        return render(HEADER, [("",) * len(HEADER)])
    policy, rule, index = response["networkPolicy"], response["rule"], response.get("ruleIndex", 0)
    action = rule.get("action") or ("Isolate" if index == ISOLATION else "Unknown")
    row = (
        policy["name"],
        policy.get("namespace", ""),
        policy["type"],
        str(index),
        rule.get("direction", ""),
        action,
    )
    return render(HEADER, [row])
