"""``antctl get networkpolicy``: policies as the controller computed them, or as the agent holds them."""

from __future__ import annotations

from typing import Any

import click

from antctl.api.mode import Mode
from antctl.api.session import Session, resource_name
from antctl.cli import all_namespaces_option, leaf
from antctl.cli.registry import Spec
from antctl.errors import CommandError
from antctl.output import decode, write
from antctl.output.names import policy_text
from antctl.output.table import render, summarize

PATH = "/apis/controlplane.antrea.io/v1beta2/networkpolicies"
TYPES = ("K8sNP", "ACNP", "ANNP", "BANP", "ANP", "K8sCNP")
HEADER = ("NAME", "APPLIED-TO", "RULES", "SOURCE", "TIER-PRIORITY", "PRIORITY")


def build(spec: Spec, mode: Mode) -> click.Command:
    options = [
        click.Option(
            ["--sort-by"],
            default="",
            metavar="JSONPATH",
            help="sort by this field, or by `effectivePriority` for the order of enforcement; default: "
            "`.sourceRef.name`",
        ),
        click.Option(
            ["-n", "--namespace"], default="", metavar="NAME", help="only policies of this Namespace"
        ),
        all_namespaces_option(),
    ]
    if mode.letter == "A":
        options += [
            click.Option(
                ["-S", "--source"],
                default="",
                metavar="NAME",
                help="only policies whose original resource has this name",
            ),
            click.Option(
                ["-p", "--pod"],
                default="",
                metavar="NAMESPACE/POD",
                help="only policies that apply to this Pod",
            ),
            click.Option(
                ["-T", "--type"], default="", metavar="TYPE", help=f"only this type: {', '.join(TYPES)}"
            ),
        ]
    text = f"{spec.help}. The argument is a policy's internal name, from the column NAME."
    return leaf(spec, mode, run, options=options, argument="name", text=text)


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    sort_by = flags.pop("sort-by", "")
    if flags.get("type") and flags["type"] not in TYPES:
        raise CommandError(f"unsupported value {flags['type']} for flag type")
    if session.mode.letter == "A":
        query = {**flags, **({"name": names[0]} if names else {})}
        answer = decode(session.get("/networkpolicies", query))
    else:
        path = f"{PATH}/{resource_name(names[0])}" if names else PATH
        namespace = flags.pop("namespace", "")
        answer = decode(session.resource(path, flags))
        if namespace and not names:
            items = answer.get("items") or ()
            answer["items"] = [each for each in items if each["sourceRef"].get("namespace") == namespace]
    if "items" not in answer and answer.get("kind") == "NetworkPolicy":
        return write(answer, form, lambda one: table([one]))
    policies = answer.get("items") or []
    if names and not policies:
        raise CommandError(f'networkpolicy "{names[0]}" not found: use its internal name, or -S NAME')
    if not policies:
        return write("", form, lambda _: "\n\n")
    from antctl.output import sorting

    policies = sorting.policies(policies, sort_by)
    return write(policies, form, table)


def table(policies: list[dict[str, Any]]) -> str:
    if any(map(_is_staged, policies)):
        rows = [(*_row(policy), "audit" if _is_staged(policy) else "enforce") for policy in policies]
        return render((*HEADER, "ENFORCEMENT"), rows)
    return render(HEADER, [_row(policy) for policy in policies])


def _is_staged(policy: dict[str, Any]) -> bool:
    return bool(policy["metadata"].get("generation", 0) < 0)


def _row(policy: dict[str, Any]) -> tuple[str, ...]:
    from antctl.output.text import plain

    return (
        policy["metadata"]["name"],
        summarize(policy.get("appliedToGroups") or []),
        str(len(policy.get("rules") or policy.get("stagedRules") or [])),
        policy_text(policy.get("sourceRef")),
        "" if policy.get("tierPriority") is None else str(policy["tierPriority"]),
        "" if policy.get("priority") is None else str(plain(policy["priority"])),
    )
