"""List the Pods that no ingress policy protects, and those that every address can reach."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache

from apis.kubernetes.core import Pod
from computation.lint.findings import Check, Finding, pod_keys
from computation.pods import ENDED
from computation.reachability import describing
from computation.reachability.dimensions import ADDRESSES, TRAFFIC
from computation.reachability.members import OTHER_ADDRESSES
from computation.reachability.model import Model
from computation.reachability.peermaps import indexes
from computation.reachability.rules import INGRESS
from computation.reachability.sets import ConnectionSet
from computation.reachability.snapshot import Snapshot


def exposure(snapshot: Snapshot, model: Model) -> Iterator[Finding]:
    for subject in indexes(model.known_pods):
        rules = model.rules(subject, INGRESS)
        if not any(rules):
            check, text = Check.UNPROTECTED, "no ingress policy applies to it"
        elif traffic := _from_everywhere(
            model.admitted(subject, INGRESS, rules)[model.class_of[OTHER_ADDRESSES]]
        ):
            check, text = (
                Check.EXPOSED,
                f"every address can reach it on {describing.short_traffic_text(traffic)}",
            )
        else:
            continue
        yield from (Finding(check, key, (), text, is_note=True) for key in pod_keys(model.classes[subject]))
    for name, pod in snapshot.pods.items():
        if pod.spec.host_network and pod.status.phase not in ENDED:
            text = "it uses the host network, where policies for Pods do not apply"
            yield Finding(Check.UNPROTECTED, (Pod, *name), (), text, is_note=True)


@lru_cache(256)
def _from_everywhere(admitted: ConnectionSet) -> ConnectionSet:
    """Return the protocols and ports that are open to all addresses of at least one IP family."""
    return admitted.for_all(lambda each: each in ADDRESSES.values()).for_some(
        lambda each: each not in TRAFFIC
    )
