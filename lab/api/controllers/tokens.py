"""Fill in Secrets of type kubernetes.io/service-account-token, and delete those without an account."""

from __future__ import annotations

import base64

from apiserver.documents.kind import Kind
from apiserver.documents.registry import Registry
from apiserver.resources import Object
from lab.api.access.tokens import TokenSigner
from lab.api.credentials import LONG
from lab.api.reactor import Reactor

_TYPE = "kubernetes.io/service-account-token"
_ACCOUNT_NAME, _ACCOUNT_UID = "kubernetes.io/service-account.name", "kubernetes.io/service-account.uid"


class TokenController:
    def __init__(self, registry: Registry, reactor: Reactor, signer: TokenSigner, root_ca: bytes) -> None:
        self._registry = registry
        self._reactor = reactor
        self._signer = signer
        self._root_ca = root_ca
        registry.observe(self._observe)

    def _observe(self, kind: Kind, old: Object | None, new: Object | None) -> None:
        if kind.resource == "secrets" and new is not None:
            self._enqueue(new)
        elif kind.resource == "serviceaccounts" and old is not None and new is None:
            for secret in self._registry.items("secrets", old["metadata"]["namespace"]):
                self._enqueue(secret)

    def _enqueue(self, secret: Object) -> None:
        if secret.get("type") == _TYPE:
            namespace, name = secret["metadata"]["namespace"], secret["metadata"]["name"]
            self._reactor.soon(("token", namespace, name), lambda: self._sync(namespace, name))

    def _sync(self, namespace: str, name: str) -> None:
        registry = self._registry
        secret = registry.get("secrets", namespace, name)
        if secret is None or secret.get("type") != _TYPE or secret["metadata"].get("deletionTimestamp"):
            return
        annotations = secret["metadata"]["annotations"]
        account = registry.get("serviceaccounts", namespace, annotations[_ACCOUNT_NAME])
        if account is None or annotations.get(_ACCOUNT_UID) not in (None, account["metadata"]["uid"]):
            registry.delete(registry.kinds["secrets"], namespace, name)
            return
        if secret.get("data", {}).get("token"):
            return
        uid = account["metadata"]["uid"]
        bound = {"kind": "Secret", "name": name, "uid": secret["metadata"]["uid"]}
        token = self._signer.issue(namespace, annotations[_ACCOUNT_NAME], uid, seconds=LONG, bound=bound)
        data = {"ca.crt": self._root_ca, "namespace": namespace.encode(), "token": token.encode()}

        def fill(obj: Object, _version: int) -> Object:
            obj["metadata"]["annotations"][_ACCOUNT_UID] = uid
            obj.setdefault("data", {}).update({k: base64.b64encode(v).decode() for k, v in data.items()})
            return obj

        registry.update(registry.kinds["secrets"], namespace, name, fill, unconditional=True)
