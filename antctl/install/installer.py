"""The steps of ``antctl install``."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass

from antctl.errors import CommandError
from antctl.install import existing, manifests, plan, preflight, status
from antctl.install.kube import AGENT, CONFIG, Kube, Progress
from antctl.install.settings import Settings
from antctl.session import Session
from client import kubeconfigfile

ADMISSION_POLICIES_SINCE = (1, 30)
POLICY_TIMEOUT = 15.0  # seconds for restarted agents to report their policies
_IMAGE = re.compile(r"[\w\[][\w.:/@\[\]-]{0,500}", re.ASCII)


@dataclass(frozen=True, slots=True)
class Options:
    image: str
    assignments: Sequence[str]
    flows: bool
    dry_run: bool
    skip_node_checks: bool
    take_ownership: bool
    no_wait: bool
    wait: float  # seconds, for each step that waits


def install(session: Session, options: Options, progress: Progress) -> str:
    """Install or upgrade. Return the health report, or the manifest of a dry run. Raises CommandError."""
    if options.dry_run and not has_cluster(session):
        objects = plan.build(_image(options, {}), _settings(options, {}, progress), {}, flows=options.flows)
        progress("No cluster is configured: this manifest is for a new installation.")
        return manifests.to_yaml(objects.values())

    kube = Kube(session)
    progress(f"Checking the cluster at {session.endpoint().url}")
    version = preflight.check_version(kube)
    if not options.dry_run:
        preflight.check_access(kube)
    current = existing.read(kube)
    if not options.take_ownership:
        existing.require_managed(current)
    image, settings = _image(options, current), _settings(options, current, progress)
    _check_and_choose(kube, image, settings, current, options, progress)
    objects = plan.build(
        image, settings, current, flows=options.flows, admission_policies=version >= ADMISSION_POLICIES_SINCE
    )
    if options.dry_run:
        return manifests.to_yaml(objects.values())

    progress(
        f"{'Upgrading to' if AGENT in current else 'Installing'} {image}: applying {len(objects)} objects"
    )
    plan.apply(kube, objects, current)
    if options.no_wait:
        return "Applied. To follow the rollout, run: antctl status --wait 10m\n"
    report = status.wait(kube, options.wait, progress, policies=False)
    if not status.is_healthy(report):
        message = f"antrea-py is installed, but not healthy after {options.wait:g} s"
        raise CommandError(message, status.to_text(report))
    # A team's faulty policy is reported, but does not fail the installation.
    report = status.wait(kube, POLICY_TIMEOUT, progress)
    return f"\n{status.to_text(report)}\nInstalled. To test connections, run: antctl check installation\n"


def has_cluster(session: Session) -> bool:
    files = kubeconfigfile.present(session.kubeconfig_path)
    return bool(session.kubeconfig or session.context or session.server or any(map(os.path.getsize, files)))


def _image(options: Options, current: existing.Existing) -> str:
    return check_image(options.image or existing.image(current))


def check_image(image: str) -> str:
    """Return the image's name. Raises CommandError if it is empty or invalid."""
    if not image:
        raise CommandError(
            "--image is required for a new installation; docs/install.md shows how to build one"
        )
    if not _IMAGE.fullmatch(image) or "://" in image:
        raise CommandError(f"--image: {image[:100]!r} is not an image name: write REGISTRY/NAME:TAG")
    return image


def _stored_settings(current: existing.Existing) -> Settings:
    return Settings(current.get(CONFIG, {}).get("data", {}))


def _settings(options: Options, current: existing.Existing, progress: Progress) -> Settings:
    settings = _stored_settings(current)
    for assignment in options.assignments:
        settings.assign(assignment)
    if options.flows:
        settings.enable_flows()
    settings.validate()
    for warning in settings.warnings():
        progress(f"Warning: {warning}")
    return settings


def _check_and_choose(
    kube: Kube,
    image: str,
    settings: Settings,
    current: existing.Existing,
    options: Options,
    progress: Progress,
) -> None:
    is_new = AGENT not in current
    becomes_primary = not settings.chained and (is_new or _stored_settings(current).chained)
    if becomes_primary:
        preflight.check_network(kube)
        if not settings.allocates_pod_cidrs:
            preflight.check_pod_cidrs(kube)
    if not options.dry_run:
        preflight.check_ipsec_key(kube, settings)
    if options.dry_run or options.skip_node_checks:
        progress("Not checking the Nodes for CNI files, the kernel module openvswitch or kube-proxy.")
        return
    reports = preflight.inspect_nodes(kube, image, current, options.wait, progress)
    if becomes_primary:
        preflight.check_cni_files(reports)
    if is_new or settings.get("ovsDatapathType"):  # an upgrade never switches the datapath by itself
        preflight.choose_datapath(settings, reports, progress)
    if is_new:
        preflight.choose_service_proxy(kube, settings, reports, progress)
