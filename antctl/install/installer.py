"""The steps of ``antctl install``."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from antctl.api.session import Session
from antctl.errors import CommandError
from antctl.install import (
    addresses,
    connectivity,
    existing,
    handover,
    leftovers,
    modechange,
    plan,
    platforms,
    preflight,
    unprotected,
    versions,
)
from antctl.install.hosts import Hosts
from antctl.install.settings import Settings
from antctl.kube import manifests
from antctl.kube.client import AGENT, CONFIG, Kube, Object, Progress, abbreviate
from antctl.status import migration, reporting
from apis.antrea.migration import ClusterNetwork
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
    cni_bin_dirs: Sequence[str] = ()
    cni_conf_dir: str = ""
    platform: str = ""
    allow_version_mismatch: bool = False
    skip_connectivity_check: bool = False
    previous_plugin: str = ""  # in a migration, the plugin whose devices may have Pod addresses
    previous_devices: Sequence[str] = ()  # further devices of that plugin
    restart_unprotected_pods: bool = False


class Prepared(NamedTuple):
    image: str
    settings: Settings
    objects: dict[str, Object]  # by API path
    current: existing.Existing


def install(session: Session, options: Options, progress: Progress) -> str:
    """Install or upgrade. Return the health report, or the manifest of a dry run. Raises CommandError."""
    if options.restart_unprotected_pods and (options.dry_run or options.no_wait):
        raise CommandError("--restart-unprotected-pods needs the health check: omit --dry-run and --no-wait")
    if options.dry_run and not has_cluster(session):
        image, hosts = _image(options, {}), _hosts(options, {})
        settings = _settings(options, {}, progress, hosts.platform)
        objects = plan.build(image, settings, {}, flows=options.flows, hosts=hosts)
        progress("No cluster is configured: this manifest is for a new installation.")
        return manifests.to_yaml(objects.values())

    kube = Kube(session)
    progress(f"Checking the cluster at {session.endpoint().url}")
    preflight.check_version(kube)
    if not options.dry_run:
        preflight.check_access(kube)
    migration.require_none(kube)
    current = existing.read(kube)
    if not options.take_ownership:
        existing.require_managed(current)
    try:
        image, settings, objects, _ = prepare(kube, options, current, progress)
    except preflight.NodeCheckFailed as error:
        raise CommandError(f"{error}\nTo omit the check, add --skip-node-checks.") from error
    if options.dry_run:
        return manifests.to_yaml(objects.values())

    older_pods = [] if AGENT in current else preflight.running_pods(kube)
    if older_pods and settings.chained:
        progress(
            f"Agents will attach the running Pods without a restart: {abbreviate(older_pods)}. "
            "Network policies then apply to them, and their open connections can be reset. "
            "antctl status names any that stay unprotected."
        )
    progress(
        f"{'Upgrading to' if AGENT in current else 'Installing'} {image}: applying {len(objects)} objects"
    )
    change = modechange.find(kube, settings, current)
    try:
        plan.apply(kube, objects, current)
        if options.no_wait:
            return "Applied, but not checked. To follow the rollout, run: antctl status --wait 10m\n"
        if change:
            modechange.finish(kube, change, options.wait, progress)
        if not settings.userspace:
            handover.finish(kube, options.wait, progress)
        return _verify(kube, image, settings, options, progress)
    finally:  # also after a failure, because the next run is an upgrade
        if older_pods and not settings.chained:
            progress(
                "Warning: Pods that started before the installation have no network, or bypass policies. "
                f"Recreate {abbreviate(older_pods)}."
            )


def prepare(
    kube: Kube,
    options: Options,
    current: existing.Existing,
    progress: Progress,
    replacing: Callable[[preflight.Reports], None] | None = None,
) -> Prepared:
    """Check the cluster and its Nodes, and compute the objects to apply. Raises CommandError.

    With ``replacing``, another network plugin may be installed, and that function checks the Nodes' reports.
    """
    if not options.allow_version_mismatch:
        versions.check_installed(
            versions.installed(kube, current), names_image=bool(options.image), has_flag=not replacing
        )
    image, hosts = _image(options, current), _hosts(options, current)
    if not hosts.platform_is_set:
        hosts.platform = platforms.detect(kube.get("/version")["gitVersion"], kube.linux_nodes())
    joins_cloud = AGENT not in current and not replacing and platforms.has_cloud_network(kube, hosts.platform)
    settings = _settings(options, current, progress, hosts.platform if joins_cloud else "")
    if not replacing and (change := modechange.find(kube, settings, current)):
        progress(change.warning(waits=not (options.no_wait or options.dry_run)))
    if not options.dry_run:
        leftovers.delete(kube, progress)
    _check_and_choose(kube, image, settings, hosts, current, options, progress, replacing)
    preflight.warn_about_egresses(kube, settings, progress)
    objects = plan.build(
        image,
        settings,
        current,
        flows=options.flows,
        admission_policies=preflight.check_version(kube) >= ADMISSION_POLICIES_SINCE,
        hosts=hosts,
    )
    return Prepared(image, settings, objects, current)


def settings_for(options: Options, current: existing.Existing) -> Settings:
    """Return the stored settings with the changes of the flags. Raises CommandError."""
    return _settings(options, current, lambda _: None, "")


def _verify(kube: Kube, image: str, settings: Settings, options: Options, progress: Progress) -> str:
    is_done = partial(unprotected.is_otherwise_healthy, kube) if settings.chained else reporting.is_healthy
    report = reporting.wait(kube, options.wait, progress, policies=False, is_done=is_done)
    if not is_done(report):
        raise _not_healthy(report, options.wait)
    checked = ["Not checked: whether Pods start and can connect."]
    if not options.skip_connectivity_check:
        try:
            checked = connectivity.verify(kube, image, settings.chained, options.wait, progress)
        except CommandError as error:
            raise CommandError(
                f"antrea-py is installed, but the test of the Pod network failed: {error}. "
                "Run antctl install again to repeat the test; --skip-connectivity-check omits it."
            ) from error
    if not reporting.is_healthy(report):  # after the test, which shows that replacements can start
        unprotected.resolve(kube, options.restart_unprotected_pods, options.wait, progress)
        report = reporting.wait(kube, options.wait, progress, policies=False)
        if not reporting.is_healthy(report):
            raise _not_healthy(report, options.wait)
    # A team's faulty policy is reported, but does not fail the installation.
    report = reporting.wait(kube, POLICY_TIMEOUT, progress)
    done = "Installed. To test Services, DNS and policies, run: antctl check installation"
    return "\n".join(["", reporting.to_text(report), *checked, done, ""])


def _not_healthy(report: reporting.Report, timeout: float) -> CommandError:
    message = f"antrea-py is installed, but not healthy after {timeout:g} s"
    return CommandError(message, reporting.to_text(report))


def has_cluster(session: Session) -> bool:
    files = kubeconfigfile.present(session.kubeconfig_path)
    return bool(session.kubeconfig or session.context or session.server or any(map(os.path.getsize, files)))


def _image(options: Options, current: existing.Existing) -> str:
    return check_image(options.image or existing.image(current))


def check_image(image: str) -> str:
    """Return the image's name. Raises CommandError if it is empty or invalid."""
    if not image:
        raise CommandError(
            "--image is required for a new installation; docs/get-started/install.md shows how to build one"
        )
    if not _IMAGE.fullmatch(image) or "://" in image:
        raise CommandError(f"--image: {image[:100]!r} is not an image name: write REGISTRY/NAME:TAG")
    return image


def _stored_settings(current: existing.Existing) -> Settings:
    return Settings(current.get(CONFIG, {}).get("data", {}))


def _hosts(options: Options, current: existing.Existing) -> Hosts:
    hosts = Hosts.read(current)
    hosts.override(options.cni_bin_dirs, options.cni_conf_dir, options.platform)
    return hosts


def _settings(options: Options, current: existing.Existing, progress: Progress, cloud: str) -> Settings:
    settings = _stored_settings(current)
    for assignment in options.assignments:
        settings.assign(assignment)
    if options.flows:
        settings.enable_flows()
    platforms.choose_traffic_mode(cloud, settings, progress)
    settings.validate()
    for warning in settings.warnings():
        progress(f"Warning: {warning}")
    return settings


def _check_and_choose(
    kube: Kube,
    image: str,
    settings: Settings,
    hosts: Hosts,
    current: existing.Existing,
    options: Options,
    progress: Progress,
    replacing: Callable[[preflight.Reports], None] | None,
) -> None:
    is_new = AGENT not in current
    becomes_primary = not replacing and not settings.chained and (is_new or _stored_settings(current).chained)
    if becomes_primary:
        preflight.check_network(kube)
        if not settings.allocates_pod_cidrs:
            preflight.check_pod_cidrs(kube)
    if not options.dry_run:
        preflight.check_ipsec_key(kube, settings)
    if (options.dry_run or options.no_wait) and not settings.userspace and handover.remaining(kube):
        raise CommandError(
            "to leave the userspace datapath, antctl must stop each Node's antrea-ovs Pod when its agent is "
            "replaced. Omit --no-wait and --dry-run, "
            "or follow docs/operations/upgrade.md#leave-the-userspace-datapath."
        )
    is_upgrade = not (is_new or becomes_primary or replacing)
    if not options.skip_node_checks:
        ranges = addresses.Ranges(kube, settings)
        preflight.check_ranges(ranges, not is_upgrade, progress)
    if options.dry_run or options.skip_node_checks:
        progress("Not checking the image, or the Nodes' CNI directories, kernels, ports and kube-proxy.")
        return

    network = ClusterNetwork(
        tuple(addresses.collapse(ranges.pods)),
        tuple(addresses.collapse(ranges.services)),
        options.previous_plugin,
        tuple(options.previous_devices),
    )

    def inspect() -> preflight.Reports:
        conf_dir = hosts.effective_conf_dir
        return preflight.inspect_nodes(
            kube, image, current, options.wait, progress, settings, conf_dir, network
        )

    reports, inspected = inspect(), settings.data()
    if not options.allow_version_mismatch:
        versions.check_image(image, reports, has_flag=not replacing)
    if replacing:
        replacing(reports)
    if becomes_primary:
        preflight.check_cni_files(reports, hosts.platform, hosts.effective_conf_dir)
    preflight.check_host_networks(reports, not is_upgrade, progress)
    hosts.detect(reports)
    bin_dirs = " and ".join(hosts.effective_bin_dirs)
    progress(f"Using {bin_dirs} for CNI plugins, and {hosts.effective_conf_dir} for their configuration")
    for warning in hosts.warnings(reports):
        progress(f"Warning: {warning}")
    preflight.choose_datapath(settings, reports, progress, is_new)
    if is_new:
        preflight.choose_service_proxy(kube, settings, reports, progress)
    if settings.data() != inspected:  # the chosen settings have other requirements
        settings.validate()
        reports = inspect()
    preflight.check_requirements(reports, progress)
