"""Show the result of ``antctl explain`` for one connection, with ways to change the verdict."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Any

from antctl.connections import question
from antctl.errors import CommandError
from antctl.explain import local
from antctl.explain.printing import ANSWERS, STATES, differing_paths, mismatches, notes, written_rules
from antctl.ui.cluster.catalog import referred
from antctl.ui.cluster.computed import Model
from antctl.ui.cluster.mirror import Cluster
from antctl.ui.reachability.grid import traffic_of
from antctl.ui.whatif.drafts import allowing
from antctl.ui.widgets.display import Content, tag
from antctl.ui.widgets.parts import action, address, badge, button, link, notice, table
from computation.reachability import words
from computation.reachability.ends import Traffic

Document = dict[str, Any]

TONES = {"Allowed": "good", "Denied": "bad", "Unknown": "warn"}
RULES = 30  # of a direction; the last one decides


async def explanation(cluster: Cluster, source: str, destination: str, port: str) -> list[Content]:
    try:
        traffic = traffic_of(port)
        word = f"[{destination}]" if destination.count(":") > 1 else destination
        if traffic:
            word += f":{port}" if traffic.port else "/icmp"
        sender, receiver, spec = await asyncio.to_thread(question.read, cluster.session, source, word)
        status, caveat = await _answer(cluster, spec)
    except CommandError as error:
        return [notice("bad", "No answer.", str(error))]
    about = f"{spec['protocol']} port {spec['port']}" if "port" in spec else spec["protocol"]
    staged = status.get("staged", status)["verdict"]
    return [
        notice(TONES[status["verdict"]], status["verdict"], f"on {about}", caveat and tag("small", caveat)),
        [tag("small", note) for note in notes(sender, receiver, status) + differing_paths(status)],
        [
            notice("warn", "Warning:", warning)
            for warning in (*status.get("warnings", ()), *receiver.warnings)
        ],
        notice("info", staged, "if the staged policies were enforced")
        if staged != status["verdict"]
        else None,
        tag(
            "div.controls",
            _remedies(cluster, spec, status),
            button("Trace", address("/trace", source=source, destination=destination, port=port)),
            button("Flows", address("/flows", source=source, destination=destination)),
        ),
        *_direction(f"Leaving {source}", status["egress"]),
        *_direction(f"Reaching {destination}", status["ingress"]),
        tag("code.muted", f"antctl explain {source} {word}"),
    ]


async def _answer(cluster: Cluster, spec: Document) -> tuple[Document, str]:
    """Get the controller's explanation, or else a local one with a caveat. Raises CommandError."""
    try:
        review = await asyncio.to_thread(question.ask, cluster.session, spec, _own_namespace(cluster, spec))
        return review["status"], ""
    except CommandError as error:
        own = await cluster.computed.ask(lambda model: _own_answer(model, spec))
        if own is None:
            raise
        why = (
            "you may not create connectionreviews"
            if "forbidden" in str(error)
            else "the controller gave no answer"
        )
        return own, f"Computed from the policies that you see, because {why}."


def _own_namespace(cluster: Cluster, spec: Document) -> str:
    """Return the user's Namespace for a LocalConnectionReview, or "" if a Pod in the spec implies one."""
    return "" if "pod" in spec["source"] or "pod" in spec["destination"] else cluster.namespaces[0]


def _own_answer(model: Model, spec: Document) -> Document | None:
    """Explain a connection locally. Return None unless it is between two running Pods."""
    source, destination = (
        local.pod(model.graph, **spec[end]["pod"]) if "pod" in spec[end] else None
        for end in ("source", "destination")
    )
    if source is None or destination is None or source.text == destination.text or "service" in spec:
        return None
    path = local.Path(source, destination, Traffic(spec["protocol"], spec.get("port")))
    return local.Reviewer(model.graph).status([path])


def _remedies(cluster: Cluster, spec: Document, status: Document) -> Iterator[Content]:
    denied = {
        way: status[way] for way in ("egress", "ingress") if status[way]["verdict"] == words.VERDICTS[False]
    }
    for policy in dict.fromkeys(
        referred(each["decisive"]["policy"]) for each in denied.values() if "decisive" in each
    ):
        if policy in cluster.policies.by_reference:  # a team learns only the name of a cluster policy
            yield button(f"Edit {policy.partition('/')[2]}…", address("/what-if", edit=policy), True)
    isolated = [way for way, each in denied.items() if "isolating" in each]
    ends = [spec[end].get("pod", {}) for end in ("source", "destination")]
    source, destination = (cluster.pods.objects.get((end.get("namespace"), end.get("name"))) for end in ends)
    if isolated and source and destination and spec["protocol"] != "ICMP":
        traffic = Traffic(spec["protocol"], spec.get("port"))
        if draft := allowing(source, destination, traffic, isolated, cluster.pods.objects.values()):
            yield button("Allow it…", address("/what-if", yaml=draft), True)
        else:
            yield tag("p", "To draft a policy, give both Pods a label such as app.kubernetes.io/name.")


def _direction(title: str, answer: Document) -> Iterator[Content]:
    yield tag("h3", title, " ", badge(TONES[answer["verdict"]], answer["verdict"]))
    yield tag("p", answer["reason"])
    rules = written_rules(answer)
    if len(rules) > RULES:
        yield tag("small", f"The last {RULES} of {len(rules):,} rules that were asked:")
    yield table(("Policy", "Rule", "Action", "Answer"), map(_rule, rules[-RULES:]))
    yield [tag("small", line) for line in mismatches(rules[-RULES:])]
    if "remedy" in answer:
        yield tag("p", tag("b", "To allow it: "), answer["remedy"])
    if enforcement := answer.get("enforcement"):
        where = f" on Node {enforcement['node']}" if enforcement.get("node") else ""
        yield tag(
            "small",
            STATES[enforcement["state"]].capitalize(),
            where,
            ". ",
            "; ".join(enforcement.get("messages") or ()),
        )


def _rule(rule: Document) -> list[Content]:
    policy, word = referred(rule["policy"]), rule.get("action", "Isolate")
    return [
        link(policy.partition("/")[2], address("/policies", policy=policy)),
        rule["rule"],
        action(word) if rule["answer"] == "Fits" else badge("off", word),
        tag("b" if rule["answer"] == "Fits" else "span.muted", ANSWERS[rule["answer"]]),
    ]
