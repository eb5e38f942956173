"""Replace the Flux, Argo CD and k3s objects among some manifests with what they deploy."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

from antctl.repository import argo, digests, files, flux, tools
from antctl.repository.checkout import Checkout
from antctl.repository.deployers import Catalog, Deployment, reference
from antctl.repository.outputs import Output, items, mapping
from antctl.repository.sources import Source
from antctl.repository.unknowns import SUBJECT, Hides, Unknown, fingerprint, subject_of
from antctl.repository.variables import Variables
from runtime.manifestfiles import Document

_MAX_DEPTH: Final = 16
_MAX_PASSES: Final = 4


def _report_chart(deployment: Deployment) -> None:
    secrets = [mapping(each).get("name") for each in items(deployment.spec.get("valuesSecrets"))]
    targets = [("Secret", deployment.namespace, str(name)) for name in secrets]
    deployment.give_up("installs a chart that is not in this checkout", targets)


def _report_resource_set(deployment: Deployment) -> None:
    providers = (
        [("ResourceSetInputProvider", deployment.namespace, "")] if deployment.spec.get("inputsFrom") else []
    )
    deployment.give_up("has templates that antctl cannot render", providers, local=deployment.spec)


_FOLLOWERS: Final[dict[tuple[str, str], Callable[[Deployment], None]]] = {
    ("kustomize.toolkit.fluxcd.io", "Kustomization"): flux.follow_kustomization,
    ("helm.toolkit.fluxcd.io", "HelmRelease"): flux.follow_release,
    ("argoproj.io", "Application"): argo.follow_application,
    ("argoproj.io", "ApplicationSet"): argo.follow_set,
    ("helm.fluxcd.io", "HelmRelease"): _report_resource_set,
    ("helm.cattle.io", "HelmChart"): _report_chart,
    ("helm.cattle.io", "HelmChartConfig"): _report_chart,
    ("fluxcd.controlplane.io", "ResourceSet"): _report_resource_set,
}


def _follower(document: Document) -> Callable[[Deployment], None] | None:
    return _FOLLOWERS.get((str(document["apiVersion"]).partition("/")[0], str(document["kind"])))


def is_entry(document: Document) -> bool:
    """Return whether an object may deploy a folder of manifests."""
    return _follower(document) in (flux.follow_kustomization, argo.follow_application, argo.follow_set)


def _overridden(name: str, value: str) -> Unknown:
    text = f"--var replaces the value that the repository gives to {name}"
    remedy = "write the value into both checkouts, or accept it with --exclude KIND/NAMESPACE/NAME"
    return Unknown(f"Variable/{name}", text, remedy, Hides.CHANGES, digest=fingerprint(value))


class Result(NamedTuple):
    """``output.files`` are those that deployers use. ``is_local`` is set if one deploys a local folder."""

    output: Output
    is_local: bool


class Deployer:
    """Follows the objects of one checkout. ``supplied`` are those of the other named paths."""

    def __init__(self, checkout: Checkout, present: Catalog, supplied: Sequence[Document]) -> None:
        self._checkout, self._present, self._supplied = checkout, present, supplied
        self._cache: dict[str, Output] = {}

    def claims(self, manifests: Iterable[tuple[Source, Document]]) -> list[tuple[str, str]]:
        """Return the URLs and paths that objects deploy from git."""
        return [
            claim
            for source, each in manifests
            if _follower(each)
            for claim in (argo if "argoproj" in each["apiVersion"] else flux).claims(
                self._deployment(source, each, self._present)
            )
        ]

    def deploy(self, parts: Sequence[Output], subfolder: str) -> Result:
        """Return the objects of ``parts`` and all that they deploy.

        An object may use a source or ConfigMap that a later one deploys. So each pass looks these up in the
        result of the pass before it, until that stays the same. Builds are not repeated.
        """
        parts = [self._prepare(each, Variables({}), subfolder) for each in parts]
        known = [each for part in parts for _, each in part.manifests]
        if not any(map(_follower, known)):
            return Result(Output().add(*(Output(each.manifests, each.unknowns) for each in parts)), False)
        for _ in range(_MAX_PASSES):
            catalog = Catalog([*known, *self._supplied])
            result = self._expand(self._starting_points(parts, catalog), catalog)
            known = [each for _, each in result.output.manifests]
            if Catalog([*known, *self._supplied]).by_kind == catalog.by_kind:
                break
        # A cycle may deploy the starting files again, and that version counts.
        again = {
            id(each)
            for part in parts
            if part.files and part.files <= result.output.files
            for _, each in part.manifests
        }
        result.output.manifests = [each for each in result.output.manifests if id(each[1]) not in again]
        return result

    def _starting_points(self, parts: Sequence[Output], catalog: Catalog) -> Output:
        """Leave out the files that one of their own objects deploys, since it may also patch them."""
        holders = [each for part in parts for each in part.manifests if is_entry(each[1])]
        start, covered = Output(), set()
        for each in tools.in_parallel(lambda manifest: self._follow(*manifest, catalog), holders):
            inner = [part for part in parts if part.files and part.files <= each.output.files]
            if inner and each.output.manifests:
                covered |= each.output.files
                start.manifests.append((each.source, each.document))
        for part in parts:
            if not (part.files and part.files <= covered):
                start.add(Output(part.manifests, part.unknowns))
        return start

    def _expand(self, level: Output, catalog: Catalog) -> Result:
        output, is_local = Output(), False
        seen: set[tuple[str, ...]] = set()
        versions: Counter[tuple[str, ...]] = Counter()  # an object may deploy ever new versions of itself
        for depth in range(_MAX_DEPTH + 1):
            pending = []
            for source, each in level.manifests:
                if not _follower(each):
                    output.manifests.append((source, each))
                elif (key := (source.subfolder, *reference(each), fingerprint(each.get("spec")))) not in seen:
                    seen.add(key)
                    versions[key[:-1]] += 1
                    pending.append((source, each, catalog, max(depth, versions[key[:-1]]) >= _MAX_DEPTH))
            output.add(Output([], level.unknowns, level.files))
            level = Output()
            for deployment in tools.in_parallel(lambda arguments: self._follow(*arguments), pending):
                is_local |= deployment.is_local and is_entry(deployment.document)
                subfolder = deployment.source.subfolder
                subfolder += "" if subfolder.endswith(deployment.variant) else deployment.variant
                level.add(
                    self._prepare(
                        deployment.output, deployment.variables, subfolder, subject_of(deployment.document)
                    )
                )
        return Result(output.add(level), is_local)

    def _deployment(self, source: Source, document: Document, catalog: Catalog) -> Deployment:
        return Deployment(self._checkout, source, document, catalog, self._present, self._cache)

    def _follow(
        self, source: Source, document: Document, catalog: Catalog, too_deep: bool = False
    ) -> Deployment:
        deployment = self._deployment(source, document, catalog)
        try:
            if too_deep:
                deployment.give_up(f"is nested more than {_MAX_DEPTH} levels deep", local=deployment.spec)
            elif follow := _follower(document):
                follow(deployment)
        except (OSError, TypeError, ValueError) as error:  # fields of any type come from the repository
            deployment.give_up(f"cannot be followed: {error}", local=deployment.spec)
        if deployment.spec.get("suspend") is True:  # the cluster may lag behind the repository
            subject = subject_of(document)
            text, remedy = f"{subject} is suspended", f"compare with the cluster, or add --exclude {SUBJECT}"
            deployment.output.unknowns.append(Unknown(subject, text, remedy, Hides.CHANGES, source=source))
        return deployment

    def _prepare(self, output: Output, variables: Variables, subfolder: str, deployer: str = "") -> Output:
        """Return objects with their variables and their place, and with unknowns for the encrypted ones."""
        given = self._checkout.settings.variables
        result = files.without_encrypted(output.manifests)
        result.unknowns = [  # an encrypted Flux object may take values from any ConfigMap or Secret
            each._replace(digest=fingerprint([each.digest, digests.of_value_files(self._checkout)]))
            for each in result.unknowns
        ]
        result.unknowns += (
            _overridden(name, variables.values[name]) for name in given if name in variables.values
        )
        variables = variables._replace(values={**variables.values, **given})
        result.manifests = [
            (
                Source(
                    source, source.locate, subfolder or source.subfolder, deployer, variables.secrets_in(each)
                ),
                variables.apply(each),
            )
            for source, each in result.manifests
        ]
        result.unknowns += output.unknowns
        result.files = output.files
        return result
