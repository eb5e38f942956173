#!/usr/bin/env python3
"""Build the container image as a reproducible OCI archive, without a network or container runtime.

    python deploy/image/build.py DIR ARCHIVE [--name antrea-py:latest] [--cache DIR]

DIR is the output of deploy/image/fetch.py. The layers are Debian packages, Python dependencies and the
project. Debian maintainer scripts are not run; this script performs the steps that the image needs.

Deprecated: use `docker build` or `buildah build` with the Dockerfile.
"""

from __future__ import annotations

import argparse
import compileall
import configparser
import hashlib
import os
import py_compile
import shutil
import subprocess
import sys
import tarfile
import tempfile
import warnings
import zipfile
from collections.abc import Callable, Iterator
from pathlib import Path, PurePosixPath

sys.path.insert(0, str(Path(__file__).resolve().parent))
import oci

warnings.warn(
    "deploy/image/build.py is deprecated: use `docker build` or `buildah build` with the Dockerfile",
    DeprecationWarning,
    stacklevel=1 if __name__ == "__main__" else 2,  # by default, Python shows it only for __main__
)

PROJECT = Path(__file__).resolve().parents[2]
EPOCH = int(os.environ.get("SOURCE_DATE_EPOCH", "1767225600"))  # 2026-01-01, for reproducibility
SITE = PurePosixPath("usr/local/lib/python3.11/dist-packages")  # Debian's Python looks here
LIBRARIES = ("usr/lib/python3.11/", "usr/lib/python3/")  # Debian's own modules
MERGED = ("bin", "sbin", "lib", "lib64")  # links into usr/ on Debian 12
LEFT_OUT = ("usr/share/doc/", "usr/share/man/", "usr/share/locale/", "usr/share/info/", "usr/share/lintian/")
LINKS = {
    # Debian makes these when it configures the packages.
    "usr/sbin/ovs-vswitchd": "../lib/openvswitch-switch/ovs-vswitchd",
    "usr/bin/awk": "mawk",
    "usr/local/bin/python3": "../../bin/python3",  # antrea-cni runs the python3 in its own directory
    "var/run": "/run",
    "host/run": "var/run",  # a runtime may name a pod's network namespace by either path
}
FILES = {
    "etc/passwd": "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/nonexistent:/bin/false\n",
    "etc/group": "root:x:0:\nnogroup:x:65534:\n",
    "etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
}
FOLDERS = (
    "run",
    "tmp",
    "root",
    "proc",
    "sys",
    "dev",
    "etc/antrea",
    "host",
    "var/log/antrea",
    "var/log/openvswitch",
)


class BuildError(Exception):
    """The image build failed."""


def _merged(name: str) -> str:
    """Translate a package path to the merged-/usr layout, where /bin is /usr/bin."""
    path = name.removeprefix("./").strip("/")
    first, _, rest = path.partition("/")
    return f"usr/{path}" if first in MERGED and rest else path


def _folder(name: str) -> tarfile.TarInfo:
    info = tarfile.TarInfo(name)
    info.type, info.mode = tarfile.DIRTYPE, 0o1777 if name == "tmp" else 0o755
    return info


def _link(name: str, target: str) -> tarfile.TarInfo:
    info = tarfile.TarInfo(name)
    info.type, info.linkname = tarfile.SYMTYPE, target
    return info


def _file(name: str, content: bytes, mode: int = 0o644) -> tuple[tarfile.TarInfo, bytes]:
    info = tarfile.TarInfo(name)
    info.size, info.mode = len(content), mode
    return info, content


def debian(packages: list[Path]) -> dict[str, tuple[tarfile.TarInfo, bytes | None]]:
    """Every file of the packages by its path. Raises BuildError."""
    found: dict[str, tuple[tarfile.TarInfo, bytes | None]] = {
        name: (_link(name, f"usr/{name}"), None) for name in MERGED
    }
    for package in packages:
        done = subprocess.run(["dpkg-deb", "--fsys-tarfile", str(package)], capture_output=True, check=False)
        if done.returncode != 0:
            raise BuildError(f"{package} is not a Debian package: {done.stderr.decode().strip()}")
        with tempfile.TemporaryFile() as file:
            file.write(done.stdout)
            file.seek(0)
            with tarfile.open(fileobj=file) as tar:
                for info in tar:
                    name = _merged(info.name)
                    if not name or name in MERGED or f"{name}/".startswith(LEFT_OUT):
                        continue
                    if name in found and info.isdir():
                        continue
                    content = tar.extractfile(info).read() if info.isreg() else None  # type: ignore[union-attr]
                    info.name = name
                    if info.islnk():
                        info.linkname = _merged(info.linkname)
                    info.uname = info.gname = ""
                    found[name] = (info, content)
    for name, target in LINKS.items():
        found.setdefault(name, (_link(name, target), None))
    for name, text in FILES.items():
        found[name] = _file(name, text.encode())
    for name in FOLDERS:
        found.setdefault(name, (_folder(name), None))
    return found | _bytecode(found)


def _bytecode(
    files: dict[str, tuple[tarfile.TarInfo, bytes | None]],
) -> dict[str, tuple[tarfile.TarInfo, bytes]]:
    """Compile Debian's Python modules, as the packages' maintainer scripts would."""
    with tempfile.TemporaryDirectory() as scratch:
        for name, (_, content) in files.items():
            if name.startswith(LIBRARIES) and name.endswith(".py") and content is not None:
                module = Path(scratch, name)
                module.parent.mkdir(parents=True, exist_ok=True)
                module.write_bytes(content)
        compile_all(Path(scratch), Path(scratch))
        return {
            info.name: (info, content)
            for info, content in tree(Path(scratch))
            if info.name.endswith(".pyc") and content is not None
        }


def compile_all(directory: Path, root: Path) -> None:
    """Compile all modules under ``directory``, recording paths as if ``root`` were /."""
    compileall.compile_dir(
        directory, quiet=2, workers=0, stripdir=str(root), prependdir="/",
        invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH,  # file times are fixed
    )  # fmt: skip


def project_wheel(wheels: Path, target: Path) -> Path:
    """The project's own wheel, built with what is in ``wheels``. Raises BuildError."""
    with tempfile.TemporaryDirectory() as scratch:
        source = Path(scratch, "source")
        ignore = shutil.ignore_patterns(
            ".*", "*.egg-info", "build", "dist", "tests", "benchmarks", "__pycache__"
        )
        shutil.copytree(PROJECT, source, ignore=ignore)  # a build writes into its sources
        done = subprocess.run(
            [
                sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "--no-index",
                "--find-links", str(wheels), "--disable-pip-version-check", "--wheel-dir", str(target),
                str(source),
            ],
            capture_output=True, text=True, check=False, env={**os.environ, "SOURCE_DATE_EPOCH": str(EPOCH)},
        )  # fmt: skip
    if done.returncode != 0:
        raise BuildError(f"the project's wheel cannot be built: {done.stderr.strip()[-2000:]}")
    (wheel,) = target.glob("antrea_py-*.whl")
    return wheel


def unpack(wheels: list[Path], root: Path) -> None:
    """Install wheels into ``root``: compiled modules under SITE, scripts in usr/local/bin."""
    site, scripts = root / SITE, root / "usr/local/bin"
    site.mkdir(parents=True)
    scripts.mkdir(parents=True)
    for wheel in wheels:
        with zipfile.ZipFile(wheel) as archive:
            archive.extractall(site)  # noqa: S202 - zipfile keeps members below the target
        for data in site.glob("*.data"):
            for kind, place in (("scripts", scripts), ("purelib", site), ("platlib", site)):
                if (data / kind).is_dir():
                    shutil.copytree(data / kind, place, dirs_exist_ok=True)
            shutil.rmtree(data)
    for service in site.glob("botocore/data/*"):  # descriptions of hundreds of AWS's services
        if service.is_dir() and service.name not in ("ec2", "s3", "sts"):
            shutil.rmtree(service)
    for script in site.rglob("*.sh"):  # zipfile drops file modes
        script.chmod(0o755)
    for script in scripts.iterdir():
        text = script.read_bytes()
        if text.startswith(b"#!python"):
            script.write_bytes(b"#!/usr/bin/python3" + text[len(b"#!python") :])
        script.chmod(0o755)
    for entry_points in site.glob("*.dist-info/entry_points.txt"):
        parser = configparser.ConfigParser(delimiters=("=",))
        parser.optionxform = str  # type: ignore[assignment]
        parser.read(entry_points)
        for name, target in parser["console_scripts"].items() if "console_scripts" in parser else ():
            module, _, function = target.partition(":")
            (scripts / name).write_text(
                f"#!/usr/bin/python3\nimport sys\nfrom {module} import {function}\nsys.exit({function}())\n"
            )
            (scripts / name).chmod(0o755)
    compile_all(site, root)


def tree(root: Path) -> Iterator[tuple[tarfile.TarInfo, bytes | None]]:
    """The files below a directory, sorted, owned by root."""
    for path in sorted(root.rglob("*")):
        name = path.relative_to(root).as_posix()
        if path.is_dir():
            yield _folder(name), None
        else:
            yield _file(name, path.read_bytes(), 0o755 if os.access(path, os.X_OK) else 0o644)


def debian_layer(packages: list[Path], about: str) -> oci.Layer:
    files = debian(packages)
    return oci.Layer.of([files[key] for key in sorted(files)], about, EPOCH)


def python_layer(wheels: list[Path], about: str) -> oci.Layer:
    with tempfile.TemporaryDirectory() as root:
        unpack(wheels, Path(root))
        return oci.Layer.of(tree(Path(root)), about, EPOCH)


def cached(
    cache: Path | None, make: Callable[[list[Path], str], oci.Layer], parts: list[Path], about: str
) -> oci.Layer:
    """Build a layer, or reuse the cached one if its inputs and the build scripts are unchanged."""
    if cache is None:
        return make(parts, about)
    key = hashlib.sha256(f"{sys.version} {EPOCH}".encode())
    for part in (Path(__file__), Path(oci.__file__), *parts):
        key.update(part.read_bytes())
    kept = cache / f"{make.__name__}-{key.hexdigest()}.tar.gz"
    if kept.exists():
        return oci.Layer.read(kept.read_bytes(), about)
    layer = make(parts, about)
    cache.mkdir(parents=True, exist_ok=True)
    for old in cache.glob(f"{make.__name__}-*"):
        old.unlink()
    kept.with_suffix(".new").write_bytes(layer.blob)
    kept.with_suffix(".new").rename(kept)
    return layer


def build(directory: Path, archive: Path, name: str, cache: Path | None = None) -> None:
    """Build the image archive from the fetched packages. Raises BuildError and OSError."""
    packages, wheels = sorted(directory.glob("*.deb")), sorted(directory.glob("*.whl"))
    if not packages or not wheels:
        raise BuildError(
            f"{directory} has no .deb or no .whl files: run deploy/image/fetch.py {directory} first"
        )
    if sys.version_info[:2] != (3, 11):
        raise BuildError(
            f"the image has Python 3.11 and is compiled with it; this is {sys.version.split()[0]}"
        )
    building = ("setuptools-", "wheel-", "packaging-")  # build-time dependencies only
    needed = [wheel for wheel in wheels if not wheel.name.startswith(building)]
    with tempfile.TemporaryDirectory() as scratch:
        layers = [
            cached(cache, debian_layer, packages, "Debian packages"),
            cached(cache, python_layer, needed, "Python packages"),
            python_layer([project_wheel(directory, Path(scratch))], "antrea-py"),
        ]
    config = {
        "Env": ["PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "PYTHONDONTWRITEBYTECODE=1"],
        "Cmd": ["antrea-agent", "--help"],
        "Labels": {
            "org.opencontainers.image.title": "antrea-py",
            "org.opencontainers.image.licenses": "Apache-2.0",
        },
    }
    architecture = subprocess.run(
        ["dpkg", "--print-architecture"], capture_output=True, text=True, check=True
    )
    oci.Image(name, architecture.stdout.strip(), EPOCH, layers, config).write(str(archive))


def main() -> None:
    parser = argparse.ArgumentParser(description="Make the container image as an OCI archive.")
    parser.add_argument(
        "directory", type=Path, help="the .deb and .whl files that deploy/image/fetch.py fetched"
    )
    parser.add_argument("archive", type=Path, help="the file to write")
    parser.add_argument("--name", default="antrea-py:latest", help="the image's name and tag")
    parser.add_argument(
        "--cache", type=Path, metavar="DIR", help="keep the packages' layers for the next build"
    )
    options = parser.parse_args()
    try:
        build(options.directory, options.archive, options.name, options.cache)
    except (BuildError, OSError) as error:
        sys.exit(f"build: {error}")
    print(
        f"{options.archive}: {options.archive.stat().st_size / 1e6:.0f} MB, {options.name}", file=sys.stderr
    )


if __name__ == "__main__":
    main()
