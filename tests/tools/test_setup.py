"""`make demo` checks for root before it runs tools/setup."""

import os
import subprocess

from tests.docs.pages import ROOT

NOBODY = 65534


def test_demo_without_root_fails_before_installing(tmp_path):
    done = subprocess.run(
        ["make", "--file=-", "demo"],
        input=(ROOT / "Makefile").read_text(),
        cwd=tmp_path,  # which has no tools/setup, so an attempt to run it would show
        env={"PATH": os.environ["PATH"]},
        user=NOBODY if os.geteuid() == 0 else None,
        capture_output=True,
        text=True,
    )
    assert done.returncode != 0
    assert "sudo make demo" in done.stderr
    assert "tools/setup" not in done.stderr
