"""``antctl explain SRC DST:PORT``: whether policies let a connection pass, and why."""

from __future__ import annotations

import shlex

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.commands import reading
from antctl.connections import arguments, peerclusters
from antctl.errors import CommandError
from antctl.output import write

TEXT = """Print whether policies allow a connection, which rules were evaluated, and which one decides

SRC and DST are [KIND/][NAMESPACE/]NAME, IP addresses or domain names. KIND is pod, deployment (one of its
Pods), service (all of its endpoints), node, externalentity or externalnode. A name without a kind is a Pod,
or else a Deployment, Service, Node or ExternalEntity. A Pod of another cluster is POD@CLUSTER.

An address, such as `192.0.2.7` or `[fd00::7]:80`, is that of a Pod, a Node, a Service (ClusterIP, external IP
or load balancer) or an external host.

The port is a number or a name; append /udp, /sctp or /icmp for a protocol other than TCP. A Node's port is a
NodePort, a hostPort or NodePortLocal port, or else a port of the Node itself.

With --from, the answer comes from manifests and names the file and line of the deciding rule."""


def build(spec: Spec, mode: Mode) -> click.Command:
    options = [
        arguments.namespace_option(),
        peerclusters.option(),
        click.Option(
            ["--via"],
            default="",
            metavar="NODE",
            help="the Node that receives an external client's connection; default: every Node that can",
        ),
        click.Option(
            ["--from", "origin"],
            multiple=True,
            metavar="PATH",
            help="read these manifests instead of the cluster; `-` is stdin",
        ),
        *reading.options(),
    ]
    for option in options[-1 - len(reading.NAMES) :]:  # `leaf` passes flags as text
        option.callback = lambda _context, _option, values: shlex.join(values)
    return leaf(spec, mode, run, options=options, argument="SRC DST:PORT", text=TEXT)


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    from antctl.connections import question
    from antctl.explain import flows, printing, remote

    if len(names) != 2:
        raise CommandError("explain needs two ends: antctl explain SRC DST:PORT")
    values = {name: shlex.split(flags.pop(name.replace("_", "-"), "")) for name in reading.NAMES}
    if "from" in flags:
        return _run_on_manifests(session, flags, names, form, values)
    if any(values.values()):
        raise CommandError("--exclude, --var, --pod-cidr and --service-cidr describe manifests: add --from")
    namespace = arguments.default_namespace(session, flags)
    members = peerclusters.Members(session, flags)
    source, target, spec = question.read(session, names[0], members.resolve(names[1], namespace), namespace)
    if "via" in flags:
        spec["entryNode"] = flags["via"]
    review = question.ask(session, spec, namespace)
    status = review["status"]
    remote.complete(members, spec, status)
    if target.warnings:
        status.setdefault("warnings", []).extend(target.warnings)
    cluster = status["ingress"].get("cluster")
    receiving = members.session(cluster) if cluster else session
    destination, _ = printing.reached(status, spec)
    found = {}
    if review.get("kind") != question.LOCAL_KIND:  # an agent's flows need cluster-wide permissions
        found = {
            "egress": flows.enforcing(session, "Out", status["egress"], source.review.get("pod")),
            "ingress": flows.enforcing(receiving, "In", status["ingress"], destination.get("pod")),
        }
    notes = printing.notes(source, target, status)
    text = printing.explanation({**review, "spec": spec}, names[1], found, notes)
    for direction, each in found.items():
        status[direction] |= each.document()
    return write({**review, "notes": notes} if notes else review, form, lambda _: text)


def _run_on_manifests(
    session: Session, flags: dict[str, str], names: list[str], form: str, values: dict[str, list[str]]
) -> str:
    from antctl.explain import offline, printing
    from antctl.repository import state, unknowns

    if unusable := [f"--{name}" for name in flags if name not in ("from", "namespace")]:
        raise CommandError(f"{unusable[0]} needs a cluster: leave out either it or --from")
    if "@" in names[1]:
        raise CommandError(f"{names[1]} is in another cluster: give its address, or leave out --from")
    namespace = flags.get("namespace") or state.default_namespace(session, offline=True)
    manifests = state.load(session, shlex.split(flags["from"]), namespace, reading.settings(**values))
    doubts: list[unknowns.Unknown] = []
    review, notes = offline.review(manifests, names[0], names[1], namespace, doubts)
    notes = [*review["status"].get("paths", [{}])[0].get("steps", ()), *notes]
    document = {**review, "notes": notes} | unknowns.document(doubts)
    text = write(document, form, lambda _: printing.explanation(review, names[1], {}, notes))
    reading.check(text, False, doubts)
    return text
