"""Secrets of type kubernetes.io/service-account-token."""

from __future__ import annotations

import base64

import pytest

from tests.lab.api.process import LabApi
from tests.support.waiting import wait_until

pytestmark = pytest.mark.daemons


@pytest.mark.parametrize("deleted", ["secrets", "serviceaccounts"])
def test_a_token_is_valid_until_its_secret_or_account_is_deleted(api: LabApi, deleted: str) -> None:
    namespace = f"token-{deleted}"
    base = api.namespace(namespace)
    api.create(f"{base}/serviceaccounts", {"metadata": {"name": "member"}})
    metadata = {"name": "member", "annotations": {"kubernetes.io/service-account.name": "member"}}
    api.create(f"{base}/secrets", {"metadata": metadata, "type": "kubernetes.io/service-account-token"})
    data = wait_until(lambda: api.get(f"{base}/secrets/member").json.get("data"))
    assert base64.b64decode(data["ca.crt"]).startswith(b"-----BEGIN CERTIFICATE-----")

    def user() -> str | None:
        review = {"spec": {"token": base64.b64decode(data["token"]).decode()}}
        status = api.create("/apis/authentication.k8s.io/v1/tokenreviews", review)["status"]
        return status.get("user", {}).get("username")

    assert user() == f"system:serviceaccount:{namespace}:member"
    api.delete(f"{base}/{deleted}/member")
    assert user() is None
    wait_until(lambda: api.get(f"{base}/secrets/member").status == 404)
