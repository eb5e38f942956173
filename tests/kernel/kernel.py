"""The kernel that the guest runs: user-mode Linux, built once from Debian's kernel source into a cache.

The file ``config`` says what is in it. A build takes some minutes on two cores and 2 GB of disk for as long;
the result (8 MB) lies in ``$XDG_CACHE_HOME/antrea-py/uml``, under a name that follows from source and config.

    python -m tests.kernel.kernel        build it if it is missing, and print its path
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

SOURCE = Path("/usr/src/linux-source-6.1.tar.xz")  # Debian 12's package linux-source-6.1
CONFIG = Path(__file__).with_name("config")
PTRACE, CLOCK, FAULTS = (Path(__file__).with_name(f"{name}.c") for name in ("ptrace", "clock", "faultaround"))
# What makes programs start faster in the guest: a file of the kernel, a text in it, and what takes its place.
EDITS = (
    ("arch/um/kernel/trap.c", "int handle_page_fault(", '#include "faultaround.c"\nint handle_page_fault('),
    ("arch/um/kernel/trap.c", "flush_tlb_page(vma, address);", "map_around(vma, address, is_write);"),
    # A thread and the child of a vfork have their memory mapped already.
    (
        "arch/um/kernel/process.c",
        "force_flush_all();",
        "if (thread_group_leader(current) && !current->vfork_done) force_flush_all();",
    ),
)
COMPILER = Path(__file__).with_name("cc")
# The guest's time goes into the host's system calls, so -O2 would make the build longer and no test shorter.
FLAGS = "-O1 -w -ftrack-macro-expansion=0 --param=ggc-min-heapsize=1000000"
_FORCED = ("linux/kconfig.h", "linux/compiler_types.h")  # should gcc ever read the text instead
_CORE = ("linux/module.h", "linux/fs.h", "linux/mm.h", "linux/slab.h", "linux/uaccess.h")
PRECOMPILED = {"core.h": _CORE, "network.h": (*_CORE, "net/sock.h", "net/ip.h", "net/ipv6.h")}
TOOLS = ("make", "gcc", "flex", "bison", "bc", "xz", "tar")
BUILD_SECONDS = 3600.0


class BuildError(Exception):
    """The kernel cannot be built; the text says why and where the output is."""


def directory() -> Path:
    """Where the built kernel is, or will be."""
    base = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    key = hashlib.sha256(repr((EDITS, FLAGS, PRECOMPILED)).encode())
    for path in (CONFIG, COMPILER, PTRACE, CLOCK, FAULTS):
        key.update(path.read_bytes())
    if SOURCE.exists():
        key.update(str(SOURCE.stat().st_size).encode())
    return Path(base, "antrea-py", "uml", key.hexdigest()[:16])


def find() -> Path | None:
    """The kernel, if it is built."""
    program = directory() / "linux"
    return program if os.access(program, os.X_OK) else None


def library(source: Path) -> Path:
    """What PTRACE or CLOCK is compiled to."""
    return directory() / f"{source.stem}.so"


def why_not_buildable() -> str | None:
    """What is missing for a build; None if nothing is."""
    missing = [tool for tool in TOOLS if shutil.which(tool) is None]
    if not SOURCE.exists():
        missing.append(str(SOURCE))
    if not missing:
        return None
    return (
        f"the kernel tier builds user-mode Linux, and {', '.join(missing)} is missing: install Debian 12's "
        "linux-source-6.1, make, gcc, libc6-dev, flex, bison, bc and xz-utils (`tools/setup --kernel` does)"
    )


def build() -> Path:
    """The kernel's path; builds it if it is missing. Raises BuildError."""
    target = directory()
    target.mkdir(parents=True, exist_ok=True)
    # First the lock ends, then the 80,000 files of the source are deleted, for which nobody has to wait.
    with contextlib.ExitStack() as leftovers, open(target / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # somebody else may be building it
        if (found := find()) is not None:
            return found
        if (reason := why_not_buildable()) is not None:
            raise BuildError(reason)
        began = time.monotonic()
        log = target / "build.log"
        say(f"building user-mode Linux, which takes some minutes (output in {log})")
        work = leftovers.enter_context(tempfile.TemporaryDirectory(dir=target))
        with open(log, "wb") as output:
            _build(work, target, output)
        say(f"built in {time.monotonic() - began:.0f} s: {target / 'linux'}")
    return target / "linux"


def _build(work: str, target: Path, output: object) -> None:
    _run(["tar", "-xJf", SOURCE, "--strip-components=1", "-C", work], work, output)
    _edit(Path(work))
    shutil.copy(COMPILER, work)
    make = ["make", "-s", "ARCH=um", "CC=./cc", f"KCFLAGS={FLAGS}", f"-j{os.cpu_count()}"]
    _run([*make, f"KCONFIG_ALLCONFIG={CONFIG}", "allnoconfig"], work, output)
    _check(Path(work, ".config"))
    _run([*make, "lib/sort.o"], work, output)
    _precompile(work, Path(work, "lib/.sort.o.cmd"), output)
    _run([*make, "linux"], work, output)
    for source in (PTRACE, CLOCK):
        _run(["gcc", "-O2", "-shared", "-fPIC", "-o", library(source), source], work, output)
    _run(["strip", "-o", target / "linux.new", "linux"], work, output)
    os.replace(target / "linux.new", target / "linux")


def _precompile(work: str, example: Path, output: object) -> None:
    """With the options that the kernel's build has noted for an ordinary file, less those that name it."""
    command = example.read_text().partition(" := ")[2].partition(" -DKBUILD_MODFILE")[0]
    options = [word for word in shlex.split(command)[1:] if not word.startswith("-Wp,-MMD")]
    Path(work, "precompiled").mkdir()
    for name, headers in PRECOMPILED.items():
        header = Path(work, "precompiled", name)
        lines = [f"#include <{each}>" for each in (*_FORCED, *headers)]
        header.write_text("\n".join([*lines, "#undef __LINUX_COMPILER_VERSION_H", ""]))  # which comes again
        _run(["gcc", *options, "-x", "c-header", header], work, output)


def _edit(tree: Path) -> None:
    shutil.copy(FAULTS, tree / "arch/um/kernel")
    for name, old, new in EDITS:
        text = (tree / name).read_text()
        if text.count(old) != 1:
            raise BuildError(f"{name} of {SOURCE} does not have `{old}` once: adapt EDITS in {__file__}")
        (tree / name).write_text(text.replace(old, new))


def _run(command: Sequence[str | Path], work: str, output: object) -> None:
    # Nothing of the environment's own flags: what is built follows from source and config.
    environment = {"PATH": os.environ["PATH"], "LC_ALL": "C"}
    done = subprocess.run(
        command, cwd=work, env=environment, stdout=output, stderr=output, timeout=BUILD_SECONDS
    )  # type: ignore[call-overload]
    if done.returncode:
        raise BuildError(f"`{' '.join(map(str, command))}` failed with exit status {done.returncode}")


def _check(made: Path) -> None:
    """Options whose dependencies are missing are dropped without a word."""
    wanted = set(re.findall(r"^CONFIG_\w+=y$", CONFIG.read_text(), re.MULTILINE))
    absent = wanted - set(made.read_text().splitlines())
    if absent:
        raise BuildError(f"the kernel's configuration came out without {', '.join(sorted(absent))}")


def say(text: str) -> None:
    print("·", text, file=sys.stderr, flush=True)


if __name__ == "__main__":
    try:
        print(build())
    except BuildError as error:
        sys.exit(f"kernel: {error}")
