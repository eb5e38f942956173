"""The serving certificate from one to the next: what is published and what is served, at every step."""

from __future__ import annotations

import asyncio
import base64
import os
import ssl
from collections.abc import AsyncIterator, Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import msgspec
import pytest
import pytest_asyncio

from apiserver.certificates import KeyPair
from apiserver.dynamiccertificates import serving as module
from apiserver.dynamiccertificates.files import ProvidedFiles
from apiserver.dynamiccertificates.rotation import Identity, RotationState, contains, joined, split
from apiserver.dynamiccertificates.serving import Certificates, usable
from apiserver.issuing import create_authority, issue, self_signed
from client.errors import ApiError, ConnectionFailed
from runtime import health
from tests.support.virtualtime import sleep_until
from tests.support.waiting import eventually
from tests.support.wrongclock import clock_ahead

NAMES = ["antrea.kube-system.svc"]
SETTLE, OVERLAP, CHECK, FILES = 5, 600, 600, 2  # the expected periods, in seconds


def identity(lifetime: timedelta = timedelta(days=365)) -> Identity:
    pair = issue(create_authority("antrea-ca", lifetime), "antrea", names=NAMES, lifetime=lifetime)
    return Identity(pair, pair.certificate)


def test_at_every_step_what_is_published_vouches_for_what_is_served_before_and_after() -> None:
    first, second = identity(), identity()
    steady = RotationState(first)
    prepared = steady.prepared(second, 1.0)
    promoted = prepared.promoted(2.0)
    settled = promoted.settled(3.0)
    for before, after in ((steady, prepared), (prepared, promoted), (promoted, settled)):
        # Whoever is one step behind serves what the other's bundle vouches for, and the other way round;
        # only dropping the old one needs everybody to have come along.
        assert contains(after.bundle, [before.current.ca]) or after is settled
        assert contains(before.bundle, [after.current.ca])
    assert set(split(prepared.bundle)) == set(split(promoted.bundle))
    assert (settled.current, settled.next, settled.previous) == (second, None, b"")
    assert prepared.abandoned() == RotationState(first, None, b"", 1.0)


def test_bundles_are_certificates_each_once() -> None:
    one, other = identity().ca, identity().ca
    assert len(split(one)) == 2  # the leaf and its CA
    assert joined(one, other, one) == one + other
    ragged = b"# a comment\n" + one.replace(b"-----END", b"\n-----END").replace(b"\n\n", b"\r\n")
    assert len(split(ragged)) == 2
    ssl.create_default_context(cadata=joined(one, other).decode())
    assert split(b"") == []
    assert contains(one, [b""])
    assert not contains(b"", [one])


@pytest.mark.parametrize(
    ("pair", "expected"),
    [
        (identity().pair, True),
        (identity(timedelta(days=30)).pair, True),  # near its end: replaced in order
        (identity(timedelta(minutes=30)).pair, False),
        (self_signed("other", ["other.svc"]), False),
        (KeyPair(identity().pair.certificate, identity().pair.key), False),
        (KeyPair(b"", b""), False),
        (KeyPair(b"nonsense", b"nonsense"), False),
    ],
    ids=["good", "near its end", "ended", "another name", "another key", "empty", "nonsense"],
)
def test_which_certificate_can_be_served(pair: KeyPair, expected: bool) -> None:
    assert usable(pair, "kube-system") is expected


# -- two controllers on one Secret ---------------------------------------------------------------------------


class Api:
    """One Secret, with versions; it can be away, or forbidden."""

    def __init__(self) -> None:
        self.document: dict[str, Any] | None = None
        self.version = 0
        self.writes = 0
        self.fails: Exception | None = None

    async def get(self, path: str, query: object = None) -> bytes:
        await self._turn()
        if self.document is None:
            raise ApiError(404, "NotFound", "not found")
        return msgspec.json.encode(self.document)

    async def create(self, path: str, body: dict[str, Any]) -> bytes:
        await self._turn()
        if self.document is not None:
            raise ApiError(409, "AlreadyExists", "it is there")
        return self._store(body)

    async def update(self, path: str, body: dict[str, Any]) -> bytes:
        await self._turn()
        if self.document is None:
            raise ApiError(404, "NotFound", "not found")
        if body["metadata"].get("resourceVersion") != str(self.version):
            raise ApiError(409, "Conflict", "the object has been modified")
        return self._store(body)

    async def _turn(self) -> None:
        await asyncio.sleep(0)
        if self.fails is not None:
            raise self.fails

    def _store(self, body: dict[str, Any]) -> bytes:
        self.version += 1
        self.writes += 1
        self.document = {**body, "metadata": {**body["metadata"], "resourceVersion": str(self.version)}}
        return msgspec.json.encode(self.document)


class World:
    """The Secret, what is published, and controllers."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.api = Api()
        self.published = b""
        self.history: list[bytes] = []  # everything that was ever published
        self.publishes = True
        self.tasks: list[asyncio.Task[None]] = []
        self.violations: list[str] = []

    async def controller(self, name: str, *, run: bool = True, self_signed: bool = True) -> Certificates:
        made = Certificates(self.api, "kube-system", self.directory / name, self_signed)  # type: ignore[arg-type]
        made.publish = lambda bundle: self._publish(made, bundle)
        tls = await made.start()
        serve = tls.reload

        def reload(pair: KeyPair) -> None:
            if not contains(self.published, [split(pair.certificate)[0]]) and self_signed:
                self.violations.append(f"{name} serves what is not published")
            serve(pair)

        tls.reload = reload  # type: ignore[method-assign]
        if run:
            self.tasks.append(asyncio.create_task(made.run()))
        return made

    async def _publish(self, who: Certificates, bundle: bytes) -> bool:
        await asyncio.sleep(0)
        if not self.publishes:
            return False
        if bundle != self.published:
            self.published = await who.fresh_bundle()  # as the publisher does, before it overwrites anything
            self.history.append(self.published)
        return True

    async def close(self) -> None:
        for task in self.tasks:
            task.cancel()
        await asyncio.gather(*self.tasks, return_exceptions=True)


@pytest_asyncio.fixture
async def world(tmp_path: Path, virtual_time: None) -> AsyncIterator[World]:
    made = World(tmp_path)
    yield made
    await made.close()
    assert made.violations == []


async def becomes_true(check: Callable[[], object], at: float) -> None:
    """Assert that the condition is false just before the time ``at``, and true one recheck later."""
    await sleep_until(at - 0.1)
    assert not check()
    await sleep_until(at + module.RECHECK_SECONDS + 0.1)
    assert check()


def serving(controller: Certificates) -> bytes:
    return controller._tls.pair.certificate


async def test_of_two_that_start_at_once_both_have_one_certificate(world: World) -> None:
    for _ in range(5):
        world.api.document = None
        first, second = await asyncio.gather(
            world.controller("a", run=False), world.controller("b", run=False)
        )
        assert serving(first) == serving(second)
        assert world.api.document is not None
        assert world.api.document["type"] == "kubernetes.io/tls"
    assert world.api.writes == 5


async def test_rotation_serves_new_certificate_after_5_seconds_and_drops_old_ca_after_overlap(
    world: World,
) -> None:
    first, second = await world.controller("a"), await world.controller("b")
    old = serving(first)
    first.rotate()
    second.rotate()
    await becomes_true(lambda: serving(first) == serving(second) != old, at=SETTLE)
    assert any(contains(bundle, [old, serving(first)]) for bundle in world.history)
    await becomes_true(lambda: world.published == serving(first), at=SETTLE + OVERLAP)
    assert world.api.document is not None
    assert set(world.api.document["data"]) == {"tls.crt", "tls.key", "step-time"}
    assert world.api.writes == 4  # made, prepared, promoted, settled: each once


async def test_a_running_controller_replaces_its_certificate_when_the_clock_is_set_back(world: World) -> None:
    with clock_ahead():
        controller = await world.controller("a")
        old = serving(controller)
        await sleep_until(1)
        assert health.findings() == []
    [finding] = health.findings()
    assert "valid only from" in finding.cause
    await becomes_true(lambda: serving(controller) != old, at=module.CLOCK_SECONDS + SETTLE)
    assert not KeyPair(serving(controller), b"").is_premature()
    assert health.findings() == []


async def test_a_prepared_certificate_that_is_not_valid_yet_is_never_served(world: World) -> None:
    controller = await world.controller("a")
    old = serving(controller)
    with clock_ahead():
        controller.rotate()
        await eventually(lambda: "next.crt" in world.api.document["data"], "it is prepared")
    await sleep_until(CHECK)
    assert serving(controller) == old


@pytest.mark.parametrize("when", [b"99999999999", b"nan", b"inf"])
async def test_overlap_ends_although_stored_step_time_is_in_the_future(world: World, when: bytes) -> None:
    controller = await world.controller("a")
    await eventually(lambda: world.published == serving(controller), "it is published")
    assert world.api.document is not None
    old = create_authority("of before").certificate
    added = {"previous.crt": base64.b64encode(old).decode(), "step-time": base64.b64encode(when).decode()}
    document = world.api.document
    world.api._store({**document, "data": {**document["data"], **added}})
    await becomes_true(lambda: contains(world.published, [old]), at=CHECK)
    await becomes_true(lambda: world.published == serving(controller), at=CHECK + OVERLAP)


async def test_new_certificate_is_not_served_until_it_is_published(world: World) -> None:
    controller = await world.controller("a")
    await eventually(lambda: world.published, "it is published")
    old = serving(controller)
    world.publishes = False
    controller.rotate()
    await eventually(lambda: "next.crt" in (world.api.document or {})["data"], "it is prepared")
    await sleep_until(19.5)
    assert serving(controller) == old
    world.publishes = True
    await becomes_true(lambda: serving(controller) != old, at=20 + SETTLE)


async def test_a_certificate_about_to_end_is_replaced_though_not_all_is_published(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "make", lambda namespace, key_type, profile: identity(timedelta(days=3)))
    controller = await world.controller("a")
    old = serving(controller)
    world.published = old
    monkeypatch.setattr(module, "make", lambda namespace, key_type, profile: identity())
    world.publishes = False
    await eventually(lambda: serving(controller) != old, "it is replaced")
    world.violations.clear()  # that is what this rule gives up


async def test_certificate_with_89_days_left_is_rotated(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "make", lambda namespace, key_type, profile: identity(timedelta(days=89)))
    controller = await world.controller("a")
    old = serving(controller)
    monkeypatch.setattr(module, "make", lambda namespace, key_type, profile: identity())
    await becomes_true(lambda: serving(controller) != old, at=SETTLE)


@pytest.mark.parametrize("step", ["next.crt", "previous.crt"])
async def test_restarted_controller_finishes_interrupted_rotation(world: World, step: str) -> None:
    controller = await world.controller("a")
    old = serving(controller)
    controller.rotate()
    await eventually(lambda: step in (world.api.document or {})["data"], "the step is taken", interval=0.01)
    await world.close()
    again = await world.controller("again")
    assert contains(world.published, [serving(again)])
    await eventually(lambda: serving(again) != old, "the new one is served")
    await becomes_true(lambda: world.published == serving(again), at=SETTLE + OVERLAP)
    assert world.api.writes == 4


@pytest.mark.parametrize(
    "failure", [ConnectionFailed("away"), ApiError(500, "", "broken")], ids=["away", "broken"]
)
async def test_temporary_certificate_is_served_until_secret_is_readable(
    world: World, failure: Exception
) -> None:
    theirs = await world.controller("theirs", run=False)
    world.api.fails = failure
    controller = await world.controller("a")
    mine = serving(controller)
    assert mine != serving(theirs)
    await asyncio.sleep(60)
    assert serving(controller) == mine
    world.api.fails = None
    await eventually(
        lambda: serving(controller) == serving(theirs), "that of the Secret is served", timeout=120
    )


async def test_certificate_is_kept_in_memory_while_secret_is_forbidden(world: World) -> None:
    world.api.fails = ApiError(403, "Forbidden", "secrets is forbidden")
    controller = await world.controller("a")
    old = serving(controller)
    await eventually(lambda: world.published == old, "it is published")
    controller.rotate()
    await becomes_true(lambda: serving(controller) != old, at=SETTLE)
    await becomes_true(lambda: world.published == serving(controller), at=SETTLE + OVERLAP)
    world.api.fails = None
    await becomes_true(lambda: world.api.document is not None, at=SETTLE + OVERLAP + CHECK)


# -- files of an administrator -------------------------------------------------------------------------------


def mount(directory: Path, pair: KeyPair, ca: bytes, generation: str) -> None:
    """As kubelet does it: a directory for each generation, a link to it, and links through that one."""
    target = directory / generation
    target.mkdir(parents=True)
    for name, data in (("tls.crt", pair.certificate), ("tls.key", pair.key), ("ca.crt", ca)):
        (target / name).write_bytes(data)
        link = directory / name
        if not link.is_symlink():
            link.symlink_to(Path("..data") / name)
    (directory / "..tmp").symlink_to(generation)
    os.rename(directory / "..tmp", directory / "..data")


def theirs(authority: KeyPair) -> KeyPair:
    return issue(authority, "theirs", names=NAMES)


async def test_mounted_files_are_reloaded_when_kubelet_swaps_them(world: World) -> None:
    directory = world.directory / "a" / module.PROVIDED_DIRECTORY
    old, new = create_authority("old"), create_authority("new")
    first, second, third = theirs(old), theirs(old), theirs(new)
    mount(directory, first, old.certificate, "..1")
    controller = await world.controller("a", self_signed=False)
    assert serving(controller) == first.certificate
    await eventually(lambda: world.published == old.certificate, "the administrator's CA is published")
    await sleep_until(10.5)

    mount(directory, second, old.certificate, "..2")
    await becomes_true(lambda: serving(controller) == second.certificate, at=10 + FILES)
    assert world.published == old.certificate

    mount(directory, third, new.certificate, "..3")
    await becomes_true(lambda: world.published == joined(old.certificate, new.certificate), at=14)
    await becomes_true(lambda: serving(controller) == third.certificate, at=14 + SETTLE)
    # The overlap counts from this rotation, although the earlier one had the same previous CA.
    await becomes_true(lambda: world.published == new.certificate, at=14 + SETTLE + OVERLAP)
    assert world.api.document is None


def test_files_that_do_not_belong_together_are_not_taken(tmp_path: Path) -> None:
    authority = create_authority("ca")
    first, second = theirs(authority), theirs(authority)
    files = ProvidedFiles(tmp_path)
    assert files.read() is None
    mount(tmp_path, first, authority.certificate, "..1")
    assert files.changed()
    assert files.read() == Identity(first, authority.certificate)
    assert not files.changed()
    mount(tmp_path, KeyPair(second.certificate, first.key), authority.certificate, "..2")
    assert files.changed()
    assert files.read() is None
    mount(tmp_path, second, b"nonsense", "..3")
    assert files.read() is None
    mount(tmp_path, second, authority.certificate, "..4")
    assert files.read() == Identity(second, authority.certificate)
