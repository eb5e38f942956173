"""The system calls behave the same whether or not Python was built with them."""

import os
import select
import signal
import subprocess
from pathlib import Path

import pytest

from runtime import memoryfile, syscalls


@pytest.fixture(autouse=True, params=["this build", "old headers"])
def python_build(request, monkeypatch):
    if request.param == "old headers":
        for name in ("os.pidfd_open", "os.memfd_create", "signal.pidfd_send_signal"):
            monkeypatch.delattr(name, raising=False)


def test_pidfd_signals_a_process_and_reports_its_exit():
    with (
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process,
        open(syscalls.pidfd_open(process.pid), "rb", buffering=0) as pidfd,
    ):
        assert not os.get_inheritable(pidfd.fileno())
        poller = select.poll()
        poller.register(pidfd, select.POLLIN)
        assert not poller.poll(0)
        syscalls.pidfd_send_signal(pidfd.fileno(), signal.SIGTERM)
        assert process.wait() == -signal.SIGTERM
        assert poller.poll(0)
        with pytest.raises(ProcessLookupError):
            syscalls.pidfd_send_signal(pidfd.fileno(), signal.SIGTERM)


def test_pidfd_of_missing_process_raises():
    with pytest.raises(ProcessLookupError):
        syscalls.pidfd_open(2**30)  # above the kernel's limit


def test_key_stays_in_memory_and_is_not_inherited():
    with memoryfile.temporary_path(b"secret") as name:
        assert os.readlink(name).startswith("/memfd:key")
        assert Path(name).read_bytes() == b"secret"
        assert not os.get_inheritable(int(Path(name).name))
