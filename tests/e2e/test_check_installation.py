"""antctl check installation in clusters with IPv6."""

from __future__ import annotations

import subprocess

import pytest

from lab.handle import Lab
from tests.support.lab import command
from tests.support.sharedlabs import in_labs

pytestmark = pytest.mark.lab


@in_labs("ipv6", "dual")
def test_pods_reach_each_other_in_each_ip_family(lab: Lab) -> None:
    check = [command("antctl"), "check", "installation", "--run=pod-to-pod", f"--kubeconfig={lab.kubeconfig}"]
    done = subprocess.run(check, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout.count("-connectivity passed")) == (0, 2), done.stdout + done.stderr
