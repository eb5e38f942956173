"""Run all checks on one set of objects."""

from __future__ import annotations

from computation.lint import dns
from computation.lint.clusterips import ClusterIPCheck
from computation.lint.conflicts import conflicts
from computation.lint.context import NO_CONTEXT, Context
from computation.lint.coverage import Coverage, without_effect
from computation.lint.emptyfields import empty_fields
from computation.lint.exposure import exposure
from computation.lint.findings import Finding
from computation.lint.generic import assume_future_namespaces
from computation.lint.podports import PodPorts
from computation.lint.ports import PortCheck
from computation.lint.selectors import unmatched
from computation.lint.services import ServiceCheck
from computation.reachability.building import Hints, Options, build
from computation.reachability.snapshot import Snapshot


def lint(snapshot: Snapshot, context: Context = NO_CONTEXT) -> list[Finding]:
    """Return all findings and notes. Raises TooComplex."""
    assume_future_namespaces(snapshot)
    (model,) = build([snapshot], Options(stand_ins=[dns.SERVERS]), Hints(pod_ranges=context.pod_ranges))
    found = conflicts(model)
    conflicting = {key for each in found for key in (each.key, *each.related)}
    found += Coverage(snapshot, model, conflicting).findings()
    found += without_effect(snapshot)
    found += unmatched(snapshot)
    found += dns.DNSCheck(snapshot, model).findings()
    found += exposure(snapshot, model)
    found += empty_fields(snapshot, context.manifests)
    found += ClusterIPCheck(snapshot, context).findings()
    ports = PodPorts(snapshot, model, context.services)
    found += PortCheck(ports).findings()
    found += ServiceCheck(ports, context.unread).findings()
    return found
