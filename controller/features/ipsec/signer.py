"""Maintain the IPsec CA's Secret and ConfigMap, and approve and sign the CSRs for this signer."""

from __future__ import annotations

import asyncio
import base64
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Any

import msgspec

from apis.ipsec import AUTHORITY, AUTHORITY_KEY, SIGNER
from apiserver.issuing import create_authority
from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from client.reflector import Reflector
from client.resources import CONFIG_MAPS, SECRETS, SIGNING_REQUESTS
from client.rest import RestClient
from controller.config.ipsec import IPsecCSRSigner
from controller.features.ipsec import requests
from controller.features.ipsec.authority import AUTHORITY_LIFETIME, Authority
from runtime import log
from runtime.health import Severity
from runtime.workqueue import WorkQueue

logger = log.get("controller.ipsec")

Document = dict[str, Any]
CLOCK_SECONDS = 60.0  # between checks of the CA, because the clock may be set back
_FAILURES = (ApiError, ConnectionFailed, ValueError)


class Signer:
    """Signs CSRs during one leadership term. Updates carry the resourceVersion that was validated."""

    def __init__(self, kube: RestClient, namespace: str, config: IPsecCSRSigner) -> None:
        self._kube, self._namespace, self._config = kube, namespace, config
        self._authority: Authority | None = None  # once it is published
        self._secret, self._published = Informer("Secret", _data), Informer("ConfigMap", _data)
        self._open = Informer("CertificateSigningRequest", _unanswered)
        self._keeping = WorkQueue(
            self._keep_authority,
            name="ipsec-ca",
            expected=_FAILURES,
            complain=_log_ca_error,
            workers=1,
            resync=CLOCK_SECONDS,
            severity=Severity.FAILURE,
        )
        self._answering = WorkQueue(
            self._answer, name="ipsec-signing-requests", expected=_FAILURES, complain=_log_request_error
        )
        for table in (self._secret, self._published):
            table.on_change(lambda: self._keeping.add(f"{namespace}/{AUTHORITY}"))
        self._open.on_object(lambda name, *_: self._answering.add(name))

    async def run(self) -> None:
        """Run the watches and work queues until cancelled."""
        async with asyncio.TaskGroup() as group:
            for path, table, selector in (
                (SECRETS.path(namespace=self._namespace), self._secret, f"metadata.name={AUTHORITY}"),
                (CONFIG_MAPS.path(namespace=self._namespace), self._published, f"metadata.name={AUTHORITY}"),
                (SIGNING_REQUESTS.path(), self._open, f"spec.signerName={SIGNER}"),
            ):
                group.create_task(Reflector(self._kube, path, table, field_selector=selector).run())
            group.create_task(self._keeping.run())
            group.create_task(self._answering.run())

    async def _keep_authority(self, key: str) -> None:
        if not (self._secret.synced and self._published.synced):
            return
        self._authority = None
        namespace = self._namespace
        head = {"apiVersion": "v1", "metadata": {"name": AUTHORITY, "labels": {"app": "antrea"}}}
        if key not in self._secret.objects:
            if self._config.self_signed_ca is False:
                raise ValueError("it is missing: create it, or set ipsecCSRSigner.selfSignedCA to true")
            secret = {**head, "kind": "Secret", "type": "kubernetes.io/tls", "data": _new_authority()}
            await self._kube.create(SECRETS.path(namespace=namespace), secret)
            return  # the watch triggers the next step
        stored = self._secret.objects[key]
        authority = await asyncio.to_thread(Authority.read, stored)
        if self._config.self_signed_ca is not False and await self._is_from_wrong_clock(authority):
            logger.warning("The IPsec CA was issued by a clock that was ahead: replacing it")
            patch = [
                {"op": "test", "path": "/data", "value": stored},
                {"op": "replace", "path": "/data", "value": _new_authority()},
            ]
            await self._kube.patch(SECRETS.path(AUTHORITY, namespace), patch, "application/json-patch+json")
            return
        wanted = {**head, "kind": "ConfigMap", "data": {AUTHORITY_KEY: authority.pem}}
        if key not in self._published.objects:
            await self._kube.create(CONFIG_MAPS.path(namespace=namespace), wanted)
        elif self._published.objects[key].get(AUTHORITY_KEY) != authority.pem:
            await self._kube.patch(CONFIG_MAPS.path(AUTHORITY, namespace), wanted)
        self._authority = authority
        for name in self._open.objects:
            self._answering.add(name)

    async def _is_from_wrong_clock(self, authority: Authority) -> bool:
        """The Kubernetes API's clock must agree, because this Node's may be the one that is behind."""
        if not (authority.is_generated and authority.is_premature(datetime.now(UTC))):
            return False
        date = (await self._kube.request("GET", "/version")).headers.get("Date")
        return date is not None and authority.is_premature(parsedate_to_datetime(date))

    async def _answer(self, name: str) -> None:
        """Approve, deny or sign a CSR. After approval, the watch requeues it for signing."""
        if (document := self._open.objects.get(name)) is None:
            return
        spec, approved = document["spec"], "Approved" in _conditions(document)
        try:
            if approved and (authority := self._authority) is not None:
                request, seconds = requests.read(spec), spec.get("expirationSeconds")
                signed = await asyncio.to_thread(authority.sign, request, datetime.now(UTC), seconds)
                await self._write(document, "status", certificate=_base64(signed))
                logger.info("Issued an IPsec certificate to Node %r (%s)", request.node, name)
            elif not approved and self._config.auto_approve is not False:
                node = requests.read(spec).node
                await requests.check_requester(self._kube, self._namespace, spec, node)
                await self._judge(document, "Approved", "AutoApproved", f"it comes from the agent of {node}")
        except requests.Refused as refusal:
            logger.warning("CertificateSigningRequest %s is refused: %s", name, refusal)
            await self._judge(document, "Failed" if approved else "Denied", "InvalidRequest", str(refusal))

    async def _judge(self, document: Document, verdict: str, reason: str, message: str) -> None:
        condition = {"type": verdict, "status": "True", "reason": reason, "message": message}
        conditions = [*_conditions(document).values(), condition]
        await self._write(document, "status" if verdict == "Failed" else "approval", conditions=conditions)

    async def _write(self, document: Document, subresource: str, **status: object) -> None:
        kind = {"apiVersion": SIGNING_REQUESTS.api_version, "kind": "CertificateSigningRequest"}
        changed = {**document, **kind, "status": {**document.get("status", {}), **status}}
        await self._kube.update(SIGNING_REQUESTS.path(document["metadata"]["name"], "", subresource), changed)


def _new_authority() -> dict[str, str]:
    made = create_authority(AUTHORITY, AUTHORITY_LIFETIME)
    return {"tls.crt": _base64(made.certificate), "tls.key": _base64(made.key)}


def _data(raw: bytes | msgspec.Raw) -> Document:
    return msgspec.json.decode(raw).get("data") or {}


def _unanswered(raw: bytes | msgspec.Raw) -> Document | None:
    document: Document = msgspec.json.decode(raw)
    over = document.get("status", {}).get("certificate") or _conditions(document).keys() & {
        "Denied",
        "Failed",
    }
    return None if over else document


def _conditions(document: Document) -> dict[str, Document]:
    return {each["type"]: each for each in document.get("status", {}).get("conditions") or ()}


def _base64(content: bytes) -> str:
    return base64.b64encode(content).decode()


def _log_ca_error(key: str, error: Exception) -> None:
    logger.warning("No certificate for IPsec can be signed with the Secret %s: %s", key, error)


def _log_request_error(name: str, error: Exception) -> None:
    logger.warning("Failed to process CertificateSigningRequest %s, retrying: %s", name, error)
