"""Request this Node's IPsec certificate with a CertificateSigningRequest; validate, store and renew it."""

from __future__ import annotations

import asyncio
import base64
import time
from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import msgspec
from cryptography import x509
from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from agent.features.encryption.ipsec.credentials import Credentials, signing_request
from agent.features.encryption.status import Problem
from apis.ipsec import AUTHORITY, AUTHORITY_KEY, SIGNER, USAGE
from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from client.reflector import Reflector
from client.resources import CONFIG_MAPS, SIGNING_REQUESTS
from client.rest import RestClient
from runtime import log, metrics
from runtime.backoff import Backoff
from runtime.workqueue import ReconcileLoop, Retry

logger = log.get(__name__)

RESYNC = 60.0  # seconds between expiry checks, because the clock may jump
EARLY = 120.0  # seconds that a certificate is given to become valid: its signer's clock may be the wrong one
SKEW = timedelta(minutes=5)  # how far the signer backdates certificates

NO_AUTHORITY = Problem(
    "CertificatePending",
    f"no CA can be read from the ConfigMap {AUTHORITY}: antrea-controller needs the feature gate "
    "IPsecCertAuth, and both need the roles of the overlay ipsec-certificates",
)

_EXPIRATION = metrics.define(
    "gauge",
    "antrea_agent_ipsec_certificate_expiration_seconds",
    "When this Node's IPsec certificate expires, as a Unix timestamp, or 0 if it has none.",
)


class Certificates(Collector):
    """Manages the Node's certificate. ``current`` is the one in use, and ``problem`` explains why it is
    invalid or cannot be renewed. Calls ``changed`` when either changes.
    """

    def __init__(
        self,
        kube: RestClient,
        namespace: str,
        node: str,
        directory: Path,
        changed: Callable[[], None],
        clock: Callable[[], datetime] = lambda: datetime.now(UTC),
    ) -> None:
        self._kube, self._namespace, self._node, self._directory = kube, namespace, node, directory
        self._changed, self._clock = changed, clock
        self._published = Informer("ConfigMap", _authorities)
        self._loop = ReconcileLoop("ipsec-certificate", self._reconcile, severity=None)
        self._published.on_change(self._loop.trigger_now)
        self.current: Credentials | None = None
        self.problem: Problem | None = None

    async def follow(self) -> None:
        """Watch the CA's ConfigMap until cancelled."""
        path = CONFIG_MAPS.path(namespace=self._namespace)
        await Reflector(self._kube, path, self._published, field_selector=f"metadata.name={AUTHORITY}").run()

    async def run(self) -> None:
        """Obtain and renew the certificate until cancelled."""
        await self._loop.run(Backoff(initial=1.0, maximum=300.0, reset_after=600.0))

    async def _reconcile(self, renewals: Backoff) -> float:
        if self.current is not None and not self.current.due(self._clock(), self._trusted):
            self._set_problem(None)
            return min(RESYNC, (self.current.renewal - self._clock()).total_seconds())
        if not self._trusted:
            self._set_problem(NO_AUTHORITY)
            return RESYNC
        try:
            await self._renew()
        except (ApiError, ConnectionFailed, OSError, ValueError) as error:
            self._set_problem(Problem("CertificateFailed", f"this Node gets no certificate: {error}"))
            raise Retry(renewals.next()) from error
        return renewals.next()  # after a success too: the clock may be wrong

    @property
    def _trusted(self) -> list[x509.Certificate]:
        return next(iter(self._published.objects.values()), [])

    async def _renew(self) -> None:
        key, request = await asyncio.to_thread(signing_request, self._node)
        issued = await self._ask(request)
        new = await asyncio.to_thread(Credentials.checked, self._node, key, issued, self._trusted)
        deadline = time.monotonic() + EARLY
        while problem := self._untimely(new):  # the one before it serves meanwhile
            self._set_problem(problem)
            if self._clock() > new.certificate.not_valid_after_utc or time.monotonic() > deadline:
                return
            await asyncio.sleep(1.0)
        await asyncio.to_thread(new.write, self._directory, self.current)
        logger.info("IPsec: this Node has a new certificate, to be renewed at %s", _text(new.renewal))
        self.current, self.problem = new, None
        self._changed()

    async def _ask(self, request: bytes) -> bytes:
        """Submit a CSR and wait indefinitely for the certificate. Raises ValueError if denied or failed."""
        document = {
            "apiVersion": SIGNING_REQUESTS.api_version,
            "kind": "CertificateSigningRequest",
            "metadata": {"generateName": f"{self._node[:57].rstrip('.')}-", "labels": {"app": "antrea"}},
            "spec": {"request": base64.b64encode(request).decode(), "signerName": SIGNER, "usages": [USAGE]},
        }
        made = msgspec.json.decode(await self._kube.create(SIGNING_REQUESTS.path(), document))["metadata"]
        name, now = made["name"], self._clock()
        if abs(now - datetime.fromisoformat(made["creationTimestamp"])) > SKEW:
            logger.warning(
                "This Node's clock says %s and the Kubernetes API's %s: set the one that is off",
                _text(now),
                made["creationTimestamp"],
            )
        backoff = Backoff(initial=0.1, maximum=5.0)
        while True:
            await asyncio.sleep(pause := backoff.next())
            status = (
                msgspec.json.decode(await self._kube.get(SIGNING_REQUESTS.path(name))).get("status") or {}
            )
            if status.get("certificate"):
                return base64.b64decode(status["certificate"])
            conditions = {each["type"]: each.get("message", "") for each in status.get("conditions") or ()}
            if ended := conditions.keys() & {"Denied", "Failed"}:
                word = min(ended)
                raise ValueError(f"CertificateSigningRequest {name} is {word}: {conditions[word][:300]}")
            if pause > 1.0 or self.current is None:
                step = "signed by" if "Approved" in conditions else "approved by an administrator or"
                waits = f"CertificateSigningRequest {name} waits to be {step} antrea-controller"
                self._set_problem(Problem("CertificatePending", waits))

    def _untimely(self, credentials: Credentials) -> Problem | None:
        begin, end = credentials.certificate.not_valid_before_utc, credentials.certificate.not_valid_after_utc
        if begin <= (now := self._clock()) <= end:
            return None
        return Problem(
            "ClockSkew",
            f"this Node's certificate is valid from {_text(begin)} to {_text(end)}, and its clock is "
            f"{'before' if now < begin else 'past'} that: check the clocks of Node and antrea-controller",
        )

    def _set_problem(self, problem: Problem | None) -> None:
        if problem != self.problem:
            self.problem = problem
            self._changed()

    def collect(self) -> Iterable[Metric]:
        yield _EXPIRATION.sample(
            self.current.certificate.not_valid_after_utc.timestamp() if self.current else 0
        )

    def describe(self) -> Iterable[Metric]:
        return ()


def _authorities(raw: bytes | msgspec.Raw) -> list[x509.Certificate]:
    data: Any = msgspec.json.decode(raw).get("data") or {}
    return x509.load_pem_x509_certificates(data.get(AUTHORITY_KEY, "").encode())


def _text(moment: datetime) -> str:
    return f"{moment:%Y-%m-%dT%H:%M:%SZ}"
