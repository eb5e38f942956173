"""What the command does to its interpreter, each in a process of its own."""

from __future__ import annotations

import subprocess
import sys
import textwrap
from pathlib import Path


def run(script: str) -> None:
    done = subprocess.run([sys.executable, "-c", textwrap.dedent(script)], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr


def test_the_agent_imports_no_library_that_it_does_not_need() -> None:
    run("""
        import contextlib, sys
        from agent import commands

        sys.argv = ["antrea-agent", "--version"]
        with contextlib.suppress(SystemExit):
            commands.agent()
        assert "agent.main" in sys.modules
        needless = {"asyncssh", "kubernetes_asyncio", "OpenSSL", "rich", "cryptography.x509"}
        needless &= set(sys.modules)
        assert not needless, f"{needless}: import it where it is used"
    """)


def test_collections_pass_over_what_is_old_and_cycles_still_go() -> None:
    run("""
        import gc, weakref
        from runtime import garbage

        class Cycle:
            def __init__(self):
                self.itself = self

        garbage.THAW_AFTER = 40
        garbage.configure_gc()
        young, old = weakref.ref(Cycle()), Cycle()
        kept = [[] for _ in range(200_000)]
        assert len(gc.get_objects()) < 30_000
        assert young() is None

        old = weakref.ref(old)
        kept += [[] for _ in range(800_000)]
        assert old() is None
    """)


def test_a_trickle_of_changes_is_not_interrupted_by_collections_and_its_cycles_go() -> None:
    run("""
        import asyncio, gc, weakref
        from runtime import garbage

        class Cycle:
            def __init__(self):
                self.itself = self

        async def main():
            collector = asyncio.create_task(garbage.collect_ahead(period=0))
            kept, old, busy, interrupted = [], Cycle(), False, []
            gone = weakref.ref(old)
            garbage.MANY = 5_000
            gc.callbacks.append(lambda *_: busy and interrupted.append(True))
            for number in range(200):
                busy = True
                kept += [[] for _ in range(100)]
                busy = False
                if number == 20:
                    del old
                await asyncio.sleep(0)
            collector.cancel()
            assert not interrupted and gone() is None

        garbage.configure_gc()
        asyncio.run(main())
    """)


def test_counting_objects_holds_none_while_another_thread_may_run() -> None:
    """A tuple that a thread is filling cannot grow while anybody else refers to it: SystemError."""
    run("""
        import gc, sys
        from runtime import garbage

        garbage.configure_gc()
        gc.set_threshold(1_000_000)
        garbage._is_ours = lambda: True
        young, more = [], [[] for _ in range(20_000)]
        seen = set()
        sys.setprofile(lambda *_: seen.add(sys.getrefcount(young)))
        garbage.between_slices()
        sys.setprofile(None)
        assert len(gc.get_objects()) < 20_000
        assert len(seen) == 1, seen
    """)


def test_the_certificate_is_made_elsewhere_or_else_here(tmp_path: Path) -> None:
    run(f"""
        import pathlib, sys
        from agent.core.api.certificate import load_or_generate
        from apiserver.certificates import ServingTLS

        ServingTLS(load_or_generate(pathlib.Path("{tmp_path}/one")))
        assert "cryptography" not in sys.modules
        sys.executable = "/nonexistent"
        assert not ServingTLS(load_or_generate(pathlib.Path("{tmp_path}/one/no-folder"))).pair.needs_renewal()
    """)
