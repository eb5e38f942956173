"""CertificateSigningRequests.

Unlike a real cluster, the lab has no signers and never deletes old requests. Permission to write either
approval or status allows writing both, for any signer.
"""

from __future__ import annotations

import datetime
from typing import Any

from apis.validation.fielderrors import FieldErrors
from apiserver.documents.kind import Heading
from apiserver.resources import Object
from lab.api.kinds.builtin import BuiltIn
from lab.api.kinds.table import AGE, NAME, age


class SigningRequests(BuiltIn):
    group, version, kind = "certificates.k8s.io", "v1", "CertificateSigningRequest"
    plural, singular, namespaced = "certificatesigningrequests", "certificatesigningrequest", False
    short_names = ("csr",)
    type_name = "certificates.CertificateSigningRequest"
    has_status = True
    table = (NAME, AGE, *map(Heading, ("SignerName", "Requestor", "RequestedDuration", "Condition")))

    def prepare_update(self, new: Object, old: Object) -> None:
        super().prepare_update(new, old)
        new["spec"] = old.get("spec", {})

    def validate(self, obj: Object, errors: FieldErrors) -> None:
        for name in ("request", "signerName", "usages"):
            if not obj.get("spec", {}).get(name):
                errors.required(f"spec.{name}")

    def validate_status(self, new: Object, old: Object, errors: FieldErrors) -> None:
        if {"Approved", "Denied"} <= set(_states(new)):
            errors.invalid(
                "status.conditions", "Denied", "Approved and Denied conditions are mutually exclusive"
            )

    def fields(self, obj: Object) -> dict[str, str]:
        return {"spec.signerName": obj.get("spec", {}).get("signerName", "")}

    def cells(self, obj: Object, now: datetime.datetime) -> list[Any]:
        spec = obj.get("spec", {})
        duration = f"{spec['expirationSeconds']}s" if "expirationSeconds" in spec else "<none>"
        state = ",".join(_states(obj)) or "Pending"
        return [
            obj["metadata"]["name"],
            age(obj, now),
            spec.get("signerName", ""),
            spec.get("username", ""),
            duration,
            state,
        ]


def _states(obj: Object) -> list[str]:
    status = obj.get("status", {})
    issued = ["Issued"] if status.get("certificate") else []
    return [condition.get("type", "") for condition in status.get("conditions", ())] + issued
