"""Warn about the fqdn rules whose Pods get no DNS responses while their agent is down."""

from __future__ import annotations

import msgspec

from apis.gojson import GoStruct, unmarshal
from apis.kubernetes.enforcement import ANNOTATION, AUDIT
from computation.admission.objects import Spec


class _Metadata(GoStruct):
    annotations: dict[str, str] | None = None


class _Policy(GoStruct):
    metadata: _Metadata | None = None


def dns_warnings(spec: Spec, body: msgspec.Raw | None) -> list[str]:
    """Return one warning if the policy in ``body`` is enforced and restricts traffic by domain name."""
    if not body or not any(
        (rule.action != "Allow" or rule.l7_protocols) and any(peer.fqdn for peer in rule.to or ())
        for rule in spec.egress or ()
    ):
        return []
    annotations = (unmarshal(body, _Policy).metadata or _Metadata()).annotations or {}
    if annotations.get(ANNOTATION) == AUDIT:
        return []
    return [
        "Pods with a Drop, Reject, Pass or layer 7 rule for an fqdn get no DNS responses while their Node's "
        "agent restarts, because the rule would miss new addresses. To avoid that, allow the permitted names "
        "and drop the rest without fqdn"
    ]
