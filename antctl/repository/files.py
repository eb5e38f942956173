"""Read one file, and tell manifests from broken, encrypted and unrelated files."""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from antctl.repository import digests, sources
from antctl.repository.checkout import Checkout, real
from antctl.repository.outputs import Output, items, mapping
from antctl.repository.sources import Source
from antctl.repository.unknowns import Hides, Unknown, fingerprint, subject_of
from runtime import userfiles
from runtime.locations import Locator
from runtime.manifestfiles import Document
from runtime.userfiles import UserFileError

RENDER: Final = "render it and name the output as a further path, then leave the source out with --exclude"
CIPHERTEXT: Final = "ENC["
_DECRYPT: Final = "decrypt it first, or leave it out with --exclude"
_HARMLESS: Final = re.compile(
    "ConfigMap|(Sealed|External|ClusterExternal|Push)?Secret|(Cluster)?(SecretStore|Role|RoleBinding|Issuer)|"
    "ServiceAccount|PersistentVolume(Claim)?|StorageClass|Ingress(Class)?|HTTPRoute|Certificate|LimitRange|"
    "ResourceQuota|PriorityClass|PodDisruptionBudget|CustomResourceDefinition|(Service|Pod)Monitor|"
    "PrometheusRule|HorizontalPodAutoscaler|AppProject|(Git|Helm|OCI)Repository|User"
)
_KIND: Final = re.compile(r"""\bkind["']?\s*:[ \t]*["']?([^\s"',}]*)""")
_API_VERSION: Final = re.compile(r"""apiVersion["']?\s*[:=]""")
_OBJECT_FIELD: Final = re.compile(r"""(^|["{])(apiVersion|kind|metadata|spec)"?:""", re.MULTILINE)
_SPEC_FIELD: Final = re.compile(r"\b(podSelector|appliedTo|policyTypes|containers|targetPort|sourceRef)\b")
_ANY_FIELD: Final = re.compile(r"""^[\s-]*["']?[\w.-]+["']?:(\s|$)""", re.MULTILINE)
_OTHER_TOOLS: Final = re.compile(
    r"v1alpha1|(skaffold|backstage\.io|k3d\.io|kind\.x-k8s\.io|eksctl\.io|k0sctl\.k0sproject\.io|kuttl\.dev|"
    r"(kubeadm|kubelet\.config|kubeproxy\.config|audit|apiserver\.config)\.k8s\.io|viaduct\.ai)/.*"
)
VALUES_FILE: Final = re.compile(r"(.*[-_.])?values([-_.].*)?")
_OPAQUE: Final = (
    b"\0GITCRYPT",
    b"-----BEGIN PGP",
    b"-----BEGIN AGE",
    b"age-encryption",
    b"$ANSIBLE_VAULT",
    b"version https://git-lfs",
)
_TEMPLATES: Final = (
    ".j2",
    ".jinja",
    ".jinja2",
    ".tmpl",
    ".gotmpl",
    ".tpl",
    ".tftpl",
    ".template",
    ".envsubst",
)
_RELEASES: Final = re.compile(r"^(releases|helmfiles):", re.MULTILINE)
_TERRAFORM: Final = re.compile(
    r'^\s*(resource\s+"(kubernetes|kubectl|helm)_|provider\s+"(kubernetes|kubectl|helm)")', re.MULTILINE
)


def matters(kind: object) -> bool:
    """Return whether objects of a kind may be, create or affect Pods or policies."""
    return not _HARMLESS.fullmatch(str(kind))


def may_matter(text: str) -> bool:
    """Return whether a text that cannot be parsed may hold an object that matters."""
    return any(map(matters, _KIND.findall(text))) or bool(_SPEC_FIELD.search(text))


def read(checkout: Checkout, file: Path, *, listed: bool = False) -> Output:
    """Return a file's objects. Unless it is ``listed`` as a manifest, an unrelated file has none."""
    shown, subject = checkout.shown(file), checkout.subject(file)
    try:
        text = userfiles.read(file, userfiles.MANIFESTS)
        output = parse(text, shown, subject, listed=listed)
        if "#@" in text and digests.YTT.search(text) and may_matter(text):
            output = Output(unknowns=[unrendered(checkout, file, "a ytt template")])
    except UserFileError as error:
        output = Output(unknowns=[Unknown(subject, str(error).replace(str(file), shown, 1), invalid=True)])
    if not output.manifests and head(file, 64).startswith(_OPAQUE):
        output.unknowns = [Unknown(subject, f"{shown} is encrypted, or kept in Git LFS", _DECRYPT)]
    if output.unknowns:
        digest = digests.of_paths(checkout, [file])
        if not checkout.contains(file):  # a link or pipe that the user named
            digest = digests.of_files(checkout, [file], [each.digest for each in output.unknowns])
        output.unknowns = [each._replace(digest=digest) for each in output.unknowns]
    output.files.add(real(file) if file.is_symlink() else file)
    return output


def parse(text: str, shown: str, subject: str, *, listed: bool = True) -> Output:
    """Return the objects of a text, and an unknown for each document that is not one."""
    output = Output()

    def reject(error: UserFileError, part: str) -> None:
        hides = Hides.ANYTHING if may_matter(part) else Hides.NOTHING
        output.unknowns.append(
            Unknown(subject, str(error), hides=hides, digest=fingerprint(text), invalid=True)
        )

    try:
        documents = userfiles.documents(text, shown, separated=True)
    except UserFileError as error:
        if listed or _OBJECT_FIELD.search(text) or may_matter(text) or not _ANY_FIELD.search(text):
            reject(error, text)
        return output
    if not listed and documents and all(isinstance(each, str) for each in documents):
        output.unknowns.append(Unknown(subject, f"{shown} holds only text, which may be encoded", _DECRYPT))
        return output
    if not listed and not any(
        _is_manifest(each, shown) for document in documents for each in items(document)
    ):
        return output
    locator = Locator(shown, text)
    for number, document in enumerate(documents):
        if _is_encrypted_file(document):
            output.unknowns.append(
                Unknown(subject, f"{shown} is encrypted", _DECRYPT, digest=fingerprint(text))
            )
            continue
        try:
            output.manifests += sources.objects([document], locator, number)
        except UserFileError as error:
            reject(error, repr(document))
    return output


def _is_encrypted_file(document: Any) -> bool:
    return isinstance(document, dict) and document.keys() == {"data", "sops"}


def _is_manifest(document: Any, file: str) -> bool:
    """Return whether a document is meant for Kubernetes, even if it lacks its apiVersion or kind."""
    if not isinstance(document, dict):
        return False
    api_version, kind = document.get("apiVersion"), document.get("kind")
    if api_version and kind:
        return not _OTHER_TOOLS.fullmatch(str(api_version)) or (
            str(kind).endswith("Policy") and "spec" in document
        )
    body = document.keys() & {"metadata", "spec"}
    if VALUES_FILE.fullmatch(Path(file).stem) and not api_version:
        return bool(kind) and document.keys() <= {"kind", "metadata", "spec"} and bool(body)
    if api_version or kind:
        return bool(body) or document.keys() <= {"apiVersion", "kind", "items"}
    named = "name" in mapping(document, "metadata")
    only_body = bool(body) and document.keys() <= {"metadata", "spec", "data", "status"}
    return _is_encrypted_file(document) or (only_body and (named or may_matter(repr(document))))


def without_encrypted(manifests: Iterable[tuple[Source, Document]]) -> Output:
    """Keep SOPS-encrypted Secrets with their ciphertext, and turn other encrypted objects into unknowns."""
    output = Output()
    for source, written in manifests:
        document = _without_sops(written) if "sops" in written else written
        if document is written or not matters(document["kind"]) or CIPHERTEXT not in repr(document):
            output.manifests.append((source, document))
        else:
            subject = re.sub(r"ENC\[.*?\]", "encrypted", subject_of(document))
            text, digest = f"{subject} is encrypted", fingerprint(document)
            output.unknowns.append(Unknown(subject, text, _DECRYPT, digest=digest, source=source))
    return output


def _without_sops(written: Document) -> Document:
    """Remove the metadata of SOPS. An object of an encrypted kind that has only data counts as a Secret."""
    document = {name: each for name, each in written.items() if name != "sops"}
    if (
        CIPHERTEXT in str(document["kind"])
        and document.keys() & {"data", "stringData"}
        and "spec" not in document
    ):
        name = f"{CIPHERTEXT}{fingerprint(document.get('metadata'))}]"
        return document | {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}
    return document


def language(file: Path) -> str:
    """Return what a file is if it may generate objects that antctl cannot render, or else ""."""
    name = file.name.lower()
    if name.endswith((".jsonnet", ".libsonnet", ".cue")):
        return "CUE" if name.endswith(".cue") else "Jsonnet"
    if name.endswith((".tgz", ".tar.gz")):
        return "a packaged Helm chart" if _is_packaged_chart(file) else ""
    if name.endswith((".enc", ".gpg", ".age", ".asc")) and re.search(r"\.(ya?ml|json)\.", name):
        return "encrypted"
    is_template = name.endswith(_TEMPLATES)
    if name.endswith((".tf", ".tofu")):
        return "Terraform for Kubernetes" if _TERRAFORM.search(_text(file)) else ""
    is_yaml = name.endswith((".yaml", ".yml"))
    if (is_template or is_yaml) and "helmfile" in str(file.parts[-3:]) and _RELEASES.search(_text(file)):
        return "a helmfile"
    is_template |= (
        is_yaml
        and (file.parent.name == "templates" or file.stem.endswith(_TEMPLATES))
        and _is_unparsed_template(_text(file))
    )
    if is_template and _API_VERSION.search(text := _text(file)) and may_matter(text):
        versions = re.findall(r"^apiVersion: *(\S+)", text, re.MULTILINE)
        return "" if versions and all(map(_OTHER_TOOLS.fullmatch, versions)) else "a template"
    return ""


def unrendered(checkout: Checkout, file: Path, what: str, *more: object) -> Unknown:
    """Return the unknown for a file in a `language`. Other files of its folder may be its inputs."""
    paths = [file]
    if what not in ("encrypted", "a packaged Helm chart"):
        with suppress(OSError):
            paths += (
                each for each in file.parent.iterdir() if each.is_file() and not each.name.startswith(".")
            )
    text = f"{checkout.shown(file)} is {what}, which antctl cannot render"
    return Unknown(checkout.subject(file), text, RENDER, digest=digests.of_paths(checkout, paths, *more))


def outside(checkout: Checkout, link: Path) -> Unknown:
    text = f"{checkout.shown(link)} is a link that leads out of the repository"
    remedy = "name its target as a further path, and leave the link out with --exclude"
    return Unknown(checkout.subject(link), text, remedy, digest=digests.of_paths(checkout, [link]))


def _is_unparsed_template(text: str) -> bool:
    if "{{" not in text and "{%" not in text:
        return False
    with suppress(UserFileError):
        userfiles.documents(text, "")
        return False
    return True


def _is_packaged_chart(file: Path) -> bool:
    import tarfile  # imported lazily, to keep antctl's startup fast

    with suppress(tarfile.TarError, OSError, EOFError, zlib.error), tarfile.open(file) as archive:
        return any(each.name.endswith("/Chart.yaml") for each in archive)
    return True  # it cannot be told


def head(file: Path, size: int = userfiles.MANIFESTS) -> bytes:
    """Return the first bytes of a file, or none if it cannot be read."""
    with suppress(OSError):
        if file.is_file():
            with file.open("rb") as stream:
                return stream.read(size)
    return b""


def _text(file: Path) -> str:
    return head(file).decode(errors="replace")
