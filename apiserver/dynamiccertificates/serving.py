"""Obtain and rotate the serving certificate.

By default it is self-signed for ``antrea.<namespace>.svc`` and shared across restarts and replicas through
the Secret ``antrea-controller-tls``. It is replaced when less than 90 days remain, when it is not valid yet,
and on SIGHUP. Otherwise the administrator mounts ``tls.crt``, ``tls.key`` and ``ca.crt`` (Antrea v2.7,
"serving certificate"), which are reloaded when they change.

A new certificate is served only after both the old and new CAs have been published everywhere for a few
seconds (rotation.py).
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator
from datetime import timedelta
from pathlib import Path

from cryptography import x509

from apiserver.certificates import KeyPair, ServingTLS, write_for_local_clients
from apiserver.dynamiccertificates.files import ProvidedFiles
from apiserver.dynamiccertificates.profile import CONTROLLER, Profile
from apiserver.dynamiccertificates.rotation import Identity, RotationState, contains, joined
from apiserver.dynamiccertificates.secret import Conflict, Loaded, RotationStore
from apiserver.dynamiccertificates.wake import Wake
from apiserver.issuing import self_signed
from client.errors import ApiError, ConnectionFailed
from client.reflector import Reflector
from client.resources import SECRETS
from client.rest import RestClient
from runtime import health, log, metrics
from runtime.backoff import Backoff
from runtime.clock import stamp
from runtime.errors import ConfigurationError
from runtime.loopclock import loop_time
from runtime.tasks import Supervisor
from runtime.tls import KeyType
from runtime.workqueue import ReconcileLoop

logger = log.get("controller.certificates")

_EXPIRATION = metrics.gauge(
    "antrea_controller_certificate_expiration_seconds",
    "When the serving certificate expires, as a Unix timestamp.",
)

CHECK_SECONDS = 600.0
CLOCK_SECONDS = 10.0  # between checks whether a change of the clock has made the certificate invalid
ATTEMPTS = 5  # to load or create the Secret despite write conflicts
RECHECK_SECONDS = 1.0  # while a new certificate waits to be served
FILES_SECONDS = 2.0  # polling interval for mounted files
PROVIDED_WAIT = 120.0  # for files that are mounted late
PROVIDED_DIRECTORY = "antrea-controller-tls"  # both are relative to the run directory
SELF_SIGNED_DIRECTORY = "antrea-controller-self-signed"

SETTLE_SECONDS = 5.0
"""Delay between publishing a CA and serving its certificate, for API servers' watches to catch up."""

OVERLAP_SECONDS = 600.0
"""How long the old CA stays published: a replica that was stopped may serve the old certificate meanwhile."""

URGENT = timedelta(days=7)
"""If the served certificate expires this soon, switch to the new one without waiting for publication."""

Publish = Callable[[bytes], Awaitable[bool]]
"""Publishes a bundle and returns whether every target has it."""


def usable(pair: KeyPair, namespace: str, profile: Profile = CONTROLLER) -> bool:
    """Return whether the certificate matches its key, has the controller's DNS name and is unexpired."""
    try:
        names = pair.leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        ServingTLS(pair)
    except (ValueError, IndexError, OSError, x509.ExtensionNotFound):
        return False
    is_ours = profile.server_name(namespace) in names.get_values_for_type(x509.DNSName)
    return is_ours and Identity(pair, b"").remaining() > timedelta()


def make(namespace: str, key_type: KeyType | None = None, profile: Profile = CONTROLLER) -> Identity:
    names = [profile.service, profile.server_name(namespace), "localhost", "127.0.0.1", "::1"]
    pair = self_signed(profile.service, names, key_type)
    return Identity(pair, pair.certificate)


class Certificates:
    """Obtains and renews the serving certificate, and triggers publication of its CA bundle."""

    def __init__(
        self,
        client: RestClient,
        namespace: str,
        run_dir: str | Path,
        is_self_signed: bool = True,
        key_type: KeyType | None = None,
        profile: Profile = CONTROLLER,
    ) -> None:
        """Set up certificate management. Pass ``key_type`` if the cipher suites need a specific
        type of key.
        """
        self._profile = profile
        self._key_type = key_type
        self._client = client
        self._namespace = namespace
        self._run_dir = Path(run_dir)
        self._secret = RotationStore(client, namespace, profile.secret) if is_self_signed else None
        self._files = ProvidedFiles(self._run_dir / PROVIDED_DIRECTORY)
        self._tls: ServingTLS
        self._stock: RotationState
        self._serving: Identity
        self._overlap: tuple[bytes, float] | None = None  # a rotation, and when it was first seen
        self._published: dict[bytes, float] = {}  # publication time, by CA
        self._complete = b""  # the last fully published bundle
        self._loop = ReconcileLoop(
            "serving-certificate",
            self._reconcile,
            expected=(ApiError, ConnectionFailed, OSError),
            backoff=Backoff(0.5, 30),
        )
        self._rotate = False
        self._memory_until = float("-inf")  # when to retry an inaccessible Secret
        self.publish: Publish | None = None

    @property
    def bundle(self) -> bytes:
        """The bundle to publish: the rotation state's CAs plus that of the served certificate."""
        return joined(self._stock.bundle, self._serving.ca)

    async def start(self) -> ServingTLS:
        """Load or create the first certificate. Raises ConfigurationError.

        If the Kubernetes API is unreachable, a self-signed one is generated and saved later, so probes work.
        """
        if self._secret is None:
            self._stock = RotationState(await self._wait_for_files())
        else:
            found: RotationState | None = None
            try:
                found, _ = await self._load(None)
            except (ApiError, ConnectionFailed, Conflict) as error:
                logger.warning("The %s cannot be used yet: %s", self._secret.place, error)
            self._stock = found or await self._made()
        self._tls = ServingTLS(self._stock.current.pair, ask_clients=not self._profile.webhooks_only)
        self._served(self._stock.current)
        if not self._fits_cipher_suites(self._serving):
            remedy = "it is being replaced" if self._secret else "provide another one, or change the suites"
            logger.warning(
                "tlsCipherSuites needs an %s key for TLS 1.2, which the serving certificate lacks: %s",
                self._key_type, remedy,
            )  # fmt: skip
            # Only at the start, so that replicas with different settings do not undo each other's rotation.
            self._rotate = True
        return self._tls

    def _fits_cipher_suites(self, identity: Identity) -> bool:
        return self._key_type in (None, identity.pair.key_type)

    def rotate(self) -> None:
        """Handle SIGHUP: start a rotation, or reread the mounted files immediately."""
        self._rotate = True
        self._loop.trigger_now()

    def look_after(self, supervisor: Supervisor) -> None:
        """Start the renewal loop and the Secret's watch."""
        supervisor.start("certificates", self.run)
        if self._secret is not None:
            path = SECRETS.path(namespace=self._namespace)
            reflector = Reflector(
                self._client,
                path,
                Wake(self._loop.trigger_now),
                field_selector=f"metadata.name={self._profile.secret}",
            )
            supervisor.start(f"watch-{self._profile.secret}", reflector.run)

    # Reconcile loop.

    async def run(self) -> None:
        """Renew the certificate until cancelled."""
        with health.reporting(self._findings):
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._loop.run())
                while True:
                    await asyncio.sleep(CLOCK_SECONDS)
                    if self._serving.pair.needs_renewal():
                        self._loop.trigger()

    def _findings(self) -> Iterator[health.Finding]:
        pair = self._serving.pair
        if pair.is_premature() or self._serving.remaining() <= timedelta():
            begin, end = map(stamp, (pair.leaf.not_valid_before_utc, pair.leaf.not_valid_after_utc))
            cause = f"Clients reject the serving certificate, which is valid only from {begin} to {end}."
            remedy = "Check the clock of its Node. With selfSignedCert: false, provide a valid certificate."
            yield health.Finding("serving-certificate", cause, remedy)

    async def _reconcile(self) -> float:
        try:
            return await self._step()
        except Conflict:
            return 0.0  # another replica took the step: read its result

    async def fresh_bundle(self) -> bytes:
        """Reread the Secret and return its bundle, to avoid overwriting a newer published one."""
        if self._secret is not None and not self._in_memory:
            try:
                stock = (await self._secret.load()).stock
            except (ApiError, ConnectionFailed):
                return self.bundle  # then nothing newer is known
            if stock is not None and stock != self._stock:
                self._loop.trigger_now()
                if usable(stock.current.pair, self._namespace, self._profile):
                    return joined(stock.bundle, self._serving.ca)
        return self.bundle

    async def _step(self) -> float:
        """Perform one rotation step if it is due. Return the seconds until the next check."""
        instead = Loaded()
        if self._secret is None:
            self._take_files()
        else:
            found, instead = await self._load(self._stock)
            self._stock = found or self._stock
        await self._announce()
        stock, now = self._stock, time.time()
        if stock.current != self._serving:  # another replica or client replaced it
            by_the_book = bool(stock.previous) and contains(stock.previous, [self._serving.ca])
            if by_the_book or await self._may_serve(stock.current):
                self._serve(stock.current)
                return 0.0
            return RECHECK_SECONDS
        if stock.next is not None:
            self._rotate = self._rotate and not self._fits_cipher_suites(stock.next)
            if await self._may_serve(stock.next):
                await self._save(stock.promoted(now), instead)
                self._serve(stock.next)
                return 0.0
            if self._key_type == stock.next.pair.key_type == "RSA" != self._serving.pair.key_type:
                # TLS 1.2 clients cannot connect at all without it. TLS 1.3 still prefers the current key.
                self._tls.add(stock.next.pair)
            return RECHECK_SECONDS
        if self._secret is not None and (self._rotate or stock.current.pair.needs_renewal()):
            logger.info("Generating a new certificate; it will be served once all clients can trust it")
            fresh = await asyncio.to_thread(make, self._namespace, self._key_type, self._profile)
            await self._save(stock.prepared(fresh, now), instead)
            self._rotate = False
            return 0.0
        self._rotate = False
        if stock.previous:
            left = OVERLAP_SECONDS - self._overlapped(stock, now)
            if left <= 0:
                await self._save(stock.settled(now), instead)
                return 0.0
            if self._secret is not None:
                return min(left, OVERLAP_SECONDS) + 1.0
        return FILES_SECONDS if self._secret is None else CHECK_SECONDS

    def _overlapped(self, stock: RotationState, now: float) -> float:
        """Return the seconds since the previous certificate was replaced.

        Uses the larger of the Secret's time and the locally observed time, in case the clock was set back.
        """
        rotation = stock.previous + stock.current.pair.certificate  # rotations can share a previous CA
        if self._overlap is None or self._overlap[0] != rotation:
            self._overlap = (rotation, loop_time())
        return max(loop_time() - self._overlap[1], now - stock.since)

    # Publication.

    async def _announce(self, again: bool = False) -> bool:
        """Publish the bundle and record each CA's publication time. Return whether that succeeded."""
        bundle = self.bundle
        if bundle == self._complete and not again:
            return True
        if self.publish is None or not await self.publish(bundle):
            self._complete = b""
            return False
        self._complete = bundle
        now = loop_time()
        self._published = {
            part: self._published.get(part, now)
            for part in (self._serving.ca, self._stock.current.ca, self._stock.next and self._stock.next.ca)
            if part and contains(bundle, [part])
        }
        return True

    async def _may_serve(self, identity: Identity) -> bool:
        since = self._published.get(identity.ca)
        if since is not None and loop_time() - since >= SETTLE_SECONDS:
            return await self._announce(again=True)  # verify that it is still published
        if self._serving.remaining() < URGENT:
            logger.warning("The served certificate is about to expire: serving the new one now")
            return True
        return False

    # Storage.

    @property
    def _in_memory(self) -> bool:
        return loop_time() < self._memory_until

    async def _load(self, mine: RotationState | None) -> tuple[RotationState | None, Loaded]:
        """Load the rotation state from the Secret. If it is unusable, store ``mine`` or a new state instead.

        The state is None if the Secret is inaccessible. Raises Conflict, ApiError, ConnectionFailed.
        """
        assert self._secret is not None
        for _ in range(ATTEMPTS):
            if self._in_memory:
                return None, Loaded()
            try:
                loaded = await self._secret.load()
                stock = loaded.stock
                if stock is not None and usable(stock.current.pair, self._namespace, self._profile):
                    if stock.next is not None and not self._can_follow(stock.next.pair):
                        stock = stock.abandoned()
                    return stock, loaded
                if mine is None or not usable(mine.current.pair, self._namespace, self._profile):
                    mine = await self._made()
                await self._secret.save(mine, loaded)
            except ApiError as error:
                self._keep_in_memory(error)
            except Conflict:
                pass
            # Reload the saved Secret to get its resourceVersion.
        raise Conflict

    def _can_follow(self, pair: KeyPair) -> bool:
        return usable(pair, self._namespace, self._profile) and not pair.is_premature()

    async def _made(self) -> RotationState:
        return RotationState(await asyncio.to_thread(make, self._namespace, self._key_type, self._profile))

    async def _save(self, stock: RotationState, instead: Loaded) -> None:
        """Adopt the state and save it to the Secret. Raises Conflict, ApiError, ConnectionFailed."""
        if self._secret is not None and not self._in_memory:
            try:
                await self._secret.save(stock, instead)
            except ApiError as error:
                self._keep_in_memory(error)
        self._stock = stock

    def _keep_in_memory(self, error: ApiError) -> None:
        if error.status not in (403, 404):
            raise error
        logger.warning("The certificate is kept in memory only, replicas would not share it: %s", error)
        self._memory_until = loop_time() + CHECK_SECONDS

    def _take_files(self) -> None:
        if self._files.changed() and (found := self._files.read()) is not None:
            if found != self._stock.current:
                self._stock = self._stock.prepared(found, time.time())
            else:
                self._stock = self._stock.abandoned()

    # Serving.

    def _serve(self, identity: Identity) -> None:
        self._tls.reload(identity.pair)
        self._served(identity)
        logger.info("Serving a new certificate")

    def _served(self, identity: Identity) -> None:
        self._serving = identity
        _EXPIRATION.set(identity.pair.leaf.not_valid_after_utc.timestamp())
        if self._secret is not None and not self._profile.webhooks_only:
            directory = self._run_dir / SELF_SIGNED_DIRECTORY  # same location as upstream
            write_for_local_clients(directory / "antrea-controller.crt", identity.pair.certificate)
            write_for_local_clients(directory / "antrea-controller.key", identity.pair.key)

    async def _wait_for_files(self) -> Identity:
        deadline = loop_time() + PROVIDED_WAIT
        while (found := self._files.read()) is None:
            if loop_time() > deadline:
                raise ConfigurationError(
                    f"selfSignedCert is false, but {self._files.directory} has no usable ca.crt, tls.crt and "
                    "tls.key: mount the Secret there, or set selfSignedCert to true."
                )
            await asyncio.sleep(FILES_SECONDS)
        return found
