"""``antctl explain SRC DST:PORT``: whether policies let a connection pass, and why."""

from __future__ import annotations

from typing import Any

import click

from antctl import connection, peerclusters
from antctl.cli import leaf
from antctl.commands import Spec
from antctl.errors import CommandError
from antctl.mode import Mode
from antctl.output import write
from antctl.session import Session

TEXT = """Print whether policies let a connection pass, which rules were asked, and which one decides

SRC and DST are Pods, Deployments, Services, Nodes ([KIND/][NAMESPACE/]NAME), addresses or domain names;
a machine outside of the cluster is externalnode/NAMESPACE/NAME, and a Pod of another cluster POD@CLUSTER.
The port is a number or a name, with /udp, /sctp or /icmp behind it for another protocol than TCP."""


def build(spec: Spec, mode: Mode) -> click.Command:
    options = [
        connection.namespace_option(),
        peerclusters.option(),
        click.Option(["--via"], default="", metavar="NODE", help="the Node that receives external traffic"),
    ]
    return leaf(spec, mode, run, options=options, argument="SRC DST:PORT", text=TEXT)


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    from antctl.explain import flows, printing, question, remote

    if len(names) != 2:
        raise CommandError("explain needs two ends: antctl explain SRC DST:PORT")
    namespace = connection.default_namespace(session, flags)
    members = peerclusters.Members(session, flags)
    source, target, spec = question.read(session, names[0], members.resolve(names[1], namespace), namespace)
    if "via" in flags:
        spec["entryNode"] = flags["via"]
    review = question.ask(session, spec, namespace)
    status = review["status"]
    remote.complete(members, spec, status)
    cluster = status["ingress"].get("cluster")
    receiving = members.session(cluster) if cluster else session
    destination, port = printing.reached(status, spec)
    found = {}
    if review.get("kind") != question.LOCAL_KIND:  # an agent's flows need cluster-wide permissions
        found = {
            "egress": flows.enforcing(session, "Out", status["egress"], source.review.get("pod")),
            "ingress": flows.enforcing(receiving, "In", status["ingress"], destination.get("pod")),
        }
    notes = printing.notes(source, target, status)

    def table(answer: dict[str, Any]) -> str:
        ends = {"egress": printing.end_text(source.review), "ingress": printing.end_text(destination)}
        for direction, address in ends.items():
            if entity := status[direction].get("externalEntity"):
                ends[direction] = f"{entity} ({address})"
        if cluster:
            ends["ingress"] += f" in cluster {cluster}"
        traffic = spec["protocol"] + (f" port {port}" if port is not None else ", any port")
        title = f"{ends['egress']} → {ends['ingress']}, {traffic}"
        if status.get("pathCount", 1) > 1:
            title = f"{ends['egress']} → {names[1]}, {status['pathCount']} paths"
        return printing.lines(title, answer, ends, found, notes)

    if form == "table":
        return table(review)
    for direction, each in found.items():
        status[direction] |= each.document()
    return write({**review, "notes": notes} if notes else review, form, table)
