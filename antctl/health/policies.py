"""Check that each policy is realized on its Nodes."""

from __future__ import annotations

from collections.abc import Collection

from antctl.api.session import status_message
from antctl.api.transport import TransportError
from antctl.errors import CommandError, Forbidden
from antctl.health.components import CONTROLLER_TIMEOUT, Component, Problem
from antctl.kube.client import (
    Kube,
    Object,
    name_of,
)
from antctl.output import decode

_STATES = "/apis/reachability.antrea.io/v1alpha1/policystates"
COMPUTED_POLICIES = "/apis/controlplane.antrea.io/v1beta2/networkpolicies"
_FAILURE_REMEDY = "Install or repair what the Node lacks, or correct the policy (docs/reference/limits.md)."
_NAMED_POLICIES = 20  # each name takes a request


def policies(kube: Kube, unmoved: Collection[str] = ()) -> Component:
    """``unmoved`` Nodes need not report, because they are joining, or a migration has not moved them."""
    states = _policy_states(kube)
    unchecked = {uid for uid, state in states.items() if not set(state["pendingNodes"]).isdisjoint(unmoved)}
    for state in states.values():
        state["pendingNodes"] = [node for node in state["pendingNodes"] if node not in unmoved]
    problems: dict[str, Problem] = {}
    for uid, state in sorted(states.items(), key=lambda item: not item[1]["failures"]):
        if not state["failures"] and not state["pendingNodes"]:
            continue
        subject = f"Policy {uid}"
        if len(problems) < _NAMED_POLICIES and (
            source := kube.get(f"{COMPUTED_POLICIES}/{uid}").get("sourceRef")
        ):
            subject = f"{source['type']} {_qualified_name(source)}"
        if state["failures"]:
            problems[uid] = Problem(subject, "; ".join(state["failures"]), _FAILURE_REMEDY)
        else:
            reason = f"not yet realized on {', '.join(state['pendingNodes'])}"
            problems[uid] = Problem(subject, reason, "Check the agents on those Nodes.")
    # Only the status shows a policy that the controller could not compute.
    for short, plural in (("acnp", "clusternetworkpolicies"), ("annp", "networkpolicies")):
        for policy in kube.items(f"/apis/crd.antrea.io/v1beta1/{plural}"):
            metadata, phase = policy["metadata"], policy.get("status", {}).get("phase") or "Pending"
            if phase == "Realizing" and unmoved and metadata["uid"] in states:
                unchecked.add(metadata["uid"])  # the status can be older or newer than the state
            elif phase != "Realized":
                scope = f" -n {metadata['namespace']}" if short == "annp" else ""
                subject = f"Antrea{policy['kind']} {_qualified_name(metadata)}"
                remedy = f"kubectl describe {short} {name_of(policy)}{scope}"
                problems.setdefault(metadata["uid"], Problem(subject, f"its phase is {phase}", remedy))
    total = len(states.keys() | problems.keys())
    unchecked -= problems.keys()
    summary = f"{total - len(problems) - len(unchecked)}/{total} realized"
    if unchecked:
        summary += f"; {len(unchecked)} not confirmed by Nodes that have not moved or are joining"
    return Component(summary, list(problems.values()), complete=not unchecked)


def _qualified_name(reference: Object) -> str:
    return "/".join(filter(None, (reference.get("namespace"), reference["name"])))


def _policy_states(kube: Kube) -> dict[str, Object]:
    """Return the PolicyStates by uid. They can only be watched; a bookmark follows the initial list."""
    for seconds in ("1", "5", "30"):
        query = {"watch": "1", "timeoutSeconds": seconds}
        try:
            response = kube.session.request(_STATES, query, silence=int(seconds) + CONTROLLER_TIMEOUT)
        except TransportError as error:
            if isinstance(error.__cause__, TimeoutError):
                raise CommandError("antrea-controller does not respond: it hangs or is overloaded") from error
            raise
        if response.status == 403:
            raise Forbidden(status_message(response))
        if response.status >= 400:
            raise CommandError(f"the controller does not report their state: {status_message(response)}")
        states: dict[str, Object] = {}
        for event in map(decode, response.body.splitlines()):
            if event["type"] == "BOOKMARK":
                return states
            if event["type"] == "ADDED":
                states[name_of(event["object"])] = event["object"]
    raise CommandError("the controller did not report all policies within 30 s")
