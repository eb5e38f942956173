"""Authenticate client certificates, static tokens and ServiceAccount tokens."""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from typing import Any

from aiohttp import web

from apiserver import errors
from apiserver.auth import User
from apiserver.documents.registry import Registry
from lab.api.access.rbac import SERVICE_ACCOUNT
from lab.api.access.tokens import ISSUER, TokenError, TokenSigner


class Reviewer:
    """Resolves bearer tokens to users, for both requests and TokenReviews."""

    def __init__(self, registry: Registry, signer: TokenSigner, static: Mapping[str, User]) -> None:
        self._registry = registry
        self._signer = signer
        self._static = static

    def review(self, token: str, audiences: list[str] | None = None) -> User:
        """Return the token's user. Raises TokenError."""
        known = self._static.get(token)
        if known is not None:
            return known
        claims = self._signer.verify(token)
        if not set(audiences or [ISSUER]) & set(claims.get("aud", ())):
            raise TokenError("the token is meant for other audiences")
        private: dict[str, Any] = claims.get("kubernetes.io", {})
        namespace, account = private.get("namespace", ""), private.get("serviceaccount", {})
        name = account.get("name", "")
        stored = self._registry.get("serviceaccounts", namespace, name)
        if stored is None or stored["metadata"]["uid"] != account.get("uid"):
            raise TokenError(f"the service account {namespace}/{name} is gone")
        extra = {"authentication.kubernetes.io/credential-id": [f"JTI={claims.get('jti', '')}"]}
        for kind, resource in (("pod", "pods"), ("secret", "secrets")):
            bound = private.get(kind)
            if bound is not None:
                obj = self._registry.get(resource, namespace, bound.get("name", ""))
                if obj is None or obj["metadata"]["uid"] != bound.get("uid"):
                    raise TokenError(f"the {kind} that the token is bound to is gone")
                extra[f"authentication.kubernetes.io/{kind}-name"] = [bound["name"]]
                extra[f"authentication.kubernetes.io/{kind}-uid"] = [bound["uid"]]
        if "node" in private:
            extra["authentication.kubernetes.io/node-name"] = [private["node"]["name"]]
        groups = ("system:serviceaccounts", f"system:serviceaccounts:{namespace}")
        return User(f"{SERVICE_ACCOUNT}{namespace}:{name}", groups, account.get("uid", ""), extra)


class ClusterAuthenticator:
    """Authenticates by client certificate first, then by bearer token."""

    def __init__(self, reviewer: Reviewer) -> None:
        self._reviewer = reviewer

    async def authenticate(self, request: web.BaseRequest) -> User | None:
        return self._certificate(request) or self._token(request)

    @staticmethod
    def _certificate(request: web.BaseRequest) -> User | None:
        transport = request.transport
        tls: ssl.SSLObject | None = transport.get_extra_info("ssl_object") if transport is not None else None
        certificate = tls.getpeercert() if tls is not None else None
        if not certificate:
            return None
        subject: Any = certificate.get("subject", ())
        parts = [pair for part in subject for pair in part]
        name = next((value for key, value in parts if key == "commonName"), "")
        groups = tuple(value for key, value in parts if key == "organizationName")
        return User(name, groups) if name else None

    def _token(self, request: web.BaseRequest) -> User | None:
        scheme, _, token = request.headers.get("Authorization", "").partition(" ")
        if scheme.lower() != "bearer":
            return None
        try:
            return self._reviewer.review(token.strip())
        except TokenError:
            raise errors.unauthorized() from None
