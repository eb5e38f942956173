"""Bundle a self-contained Python interpreter for the CNI plugin.

The container runtime runs the plugin on the host, which may have no suitable Python. A directory next to the
plugin therefore holds the interpreter, its shared libraries, the dynamic loader, and the standard library
modules that the plugin imports. ``START`` is the command that runs a program from within that directory.
"""

from __future__ import annotations

import os
import py_compile
import re
import shutil
import struct
import subprocess
import sys
import tempfile
from collections.abc import Collection, Mapping
from pathlib import Path

LOADER = "ld.so"
START = (LOADER, "--library-path", "lib", "bin/python3", "-IS")
_IMPORTED = ("_socket", "encodings.ascii", "encodings.latin_1", "json", "os")


class BundleError(Exception):
    """The interpreter cannot be copied; the text says why."""


def interpreter() -> Path:
    """Return the path of the real Python executable that the virtual environment links to."""
    return Path(os.path.realpath(getattr(sys, "_base_executable", None) or sys.executable))


def _loader(binary: Path) -> Path:
    """Return the dynamic loader that an ELF-64 executable names in PT_INTERP. Raises BundleError."""
    data = binary.read_bytes()
    if data[:6] != b"\x7fELF\x02\x01":
        raise BundleError(f"{binary} is no executable of a 64-bit little-endian machine")
    (start,) = struct.unpack_from("<Q", data, 32)
    size, count = struct.unpack_from("<HH", data, 54)
    for at in range(start, start + size * count, size):
        if struct.unpack_from("<I", data, at)[0] == 3:
            offset, length = (
                struct.unpack_from("<Q", data, at + 8)[0],
                struct.unpack_from("<Q", data, at + 32)[0],
            )
            return Path(data[offset : offset + length - 1].decode())
    raise BundleError(f"{binary} names no loader: an interpreter that is linked statically is not supported")


def _libraries(binary: Path) -> tuple[Path, list[Path]]:
    """Return the binary's dynamic loader and shared libraries. Raises BundleError."""
    loader = _loader(binary)
    # This is what ldd does, but ldd needs a shell.
    done = subprocess.run([str(loader), "--list", str(binary)], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise BundleError(f"{loader} does not understand {binary}: {done.stderr.strip()}")
    paths = [Path(found) for found in re.findall(r"(/\S+) \(0x", done.stdout)]
    return loader, [path for path in paths if path.name != loader.name]


def _modules(python: Path) -> tuple[Path, list[Path]]:
    """The directory of the standard library, and the files that the plugin's imports read."""
    code = (
        f"import {', '.join(_IMPORTED)}, sys\n"
        "for module in list(sys.modules.values()):\n"
        "    for name in ('__file__', '__cached__'):\n"
        "        value = getattr(module, name, None)\n"
        "        if value and os.path.exists(value): print(value)\n"
    )
    done = subprocess.run([python, "-IS", "-c", code], capture_output=True, text=True, check=True)
    library = Path(os.path.realpath(os.__file__)).parent
    return library, [Path(line) for line in done.stdout.splitlines()]


def write(directory: Path, programs: Mapping[str, Path], keep: Collection[str] = ()) -> None:
    """Create or replace the interpreter bundle in ``directory``, and compile ``programs`` into it.

    A running plugin keeps its open files. If one starts during the swap and fails, kubelet retries. Raises
    BundleError and OSError. The files named in ``keep`` are carried over from the previous bundle.
    """
    python = interpreter()
    loader, libraries = _libraries(python)
    library, modules = _modules(python)
    directory.parent.mkdir(parents=True, exist_ok=True)
    old = directory.with_name(f".{directory.name}.old")
    if old.exists() and not directory.exists():  # an earlier run was killed during the swap
        os.rename(old, directory)
    for leftover in directory.parent.glob(f".{directory.name}.*"):
        shutil.rmtree(leftover, ignore_errors=True)
    aside = Path(tempfile.mkdtemp(prefix=f".{directory.name}.", dir=directory.parent))
    try:
        aside.chmod(0o755)
        (aside / "bin").mkdir()
        shutil.copy(python, aside / "bin" / "python3")
        shutil.copy(loader, aside / LOADER)
        (aside / "lib").mkdir()
        for path in libraries:
            shutil.copy(path, aside / "lib" / path.name)
        home = aside / "lib" / library.name
        (home / "lib-dynload").mkdir(parents=True)  # a landmark: without it the interpreter warns
        for path in modules:
            target = home / path.relative_to(library)
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(path, target)  # keep the mtime, which the .pyc file records
        for name, source in programs.items():
            py_compile.compile(
                str(source), str(aside / name), name, doraise=True,
                invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH,
            )  # fmt: skip
        for name in keep:
            if (directory / name).is_file():
                shutil.copy(directory / name, aside / name)
        if directory.exists():
            os.rename(directory, old)
        os.rename(aside, directory)
        shutil.rmtree(old, ignore_errors=True)
    finally:
        shutil.rmtree(aside, ignore_errors=True)
