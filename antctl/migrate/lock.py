"""A Lease that lets only one ``antctl migrate`` change the cluster at a time."""

from __future__ import annotations

import os
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime

from antctl.errors import CommandError, Conflict
from antctl.kube.client import NAMESPACE, Kube, Object, Progress, poll
from antctl.status.migration import NAME

LEASES = f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases"
LEASE = f"{LEASES}/{NAME}"
DURATION = 10  # seconds without a renewal, after which another run takes over
RENEWAL = 2.0  # seconds


@contextmanager
def held(kube: Kube, progress: Progress) -> Iterator[Kube]:
    """Yield a client that renews the Lease before each write, so a run that has lost it changes nothing."""
    holder = f"{socket.gethostname()}, process {os.getpid()}, run {os.urandom(3).hex()}"
    _acquire(kube, holder, progress)
    stopped = threading.Event()

    def renew() -> None:
        test = {"op": "test", "path": "/spec/holderIdentity", "value": holder}
        try:
            kube.patch(LEASE, [test, {"op": "replace", "path": "/spec/renewTime", "value": _now()}])
        except CommandError as error:
            if _holder(kube.get(LEASE)) == holder:
                raise
            raise CommandError("another antctl migrate has taken over, so this one stops") from error

    def keep() -> None:
        while not stopped.wait(RENEWAL):
            with suppress(CommandError):  # the next write reports it
                renew()

    keeper = threading.Thread(target=keep, daemon=True)
    keeper.start()
    try:
        yield replace(kube, before_write=renew)
    finally:
        stopped.set()
        keeper.join(DURATION)
        with suppress(CommandError):  # it expires anyway
            renew()
            kube.delete(LEASE)


def _acquire(kube: Kube, holder: str, progress: Progress) -> None:
    """Watch the Lease for renewals instead of reading its time, so that clocks need not agree."""
    if found := kube.get(LEASE):
        progress(f"Waiting up to {DURATION} s to see whether an earlier run ({_holder(found)}) has ended")
        poll(lambda: kube.get(LEASE) != found, DURATION, interval=0.5)
    spec = {"holderIdentity": holder, "leaseDurationSeconds": DURATION, "renewTime": _now()}
    try:
        if found and kube.get(LEASE):
            kube.replace(found | {"spec": spec})
        else:
            kube.create(LEASES, {"metadata": {"name": NAME}, "spec": spec})
    except Conflict as error:
        raise CommandError(
            f"another antctl migrate is running ({_holder(kube.get(LEASE))}). Wait for it, or stop it."
        ) from error


def _holder(lease: Object) -> str:
    return str(lease.get("spec", {}).get("holderIdentity", "unknown"))


def _now() -> str:
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
