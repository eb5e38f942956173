"""``antctl install``, ``antctl migrate``, ``antctl status`` and ``antctl uninstall``."""

from __future__ import annotations

import dataclasses
import functools
import sys
from typing import Any

import click

from antctl import output
from antctl.api.durations import duration
from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import global_options, session_of
from antctl.cli.registry import Spec
from antctl.errors import CommandError

_progress = functools.partial(click.echo, err=True)
_PLATFORMS = click.Choice(["auto", "aks", "eks", "generic", "gke", "microk8s", "talos"])


def build(spec: Spec, mode: Mode) -> click.Command:
    command = {"install": _install, "migrate": _migrate, "status": _status, "uninstall": _uninstall}[
        spec.name
    ]

    def invoke(wait: str, **values: Any) -> None:
        assert command.callback is not None
        session = session_of(mode, values)
        command.callback(session, wait=duration(wait, "--wait"), **values)

    return click.Command(
        spec.name,
        callback=invoke,
        params=[*command.params, *global_options()],
        help=command.help,
        short_help=spec.help,
        context_settings={"help_option_names": ["-h", "--help"]},
    )


@click.command()
@click.option("--image", default="", metavar="IMAGE", help="the antrea-py image; default: the installed one")
@click.option("--flows", is_flag=True, help="turn on flow records and install the flow aggregator")
@click.option("--set", "assignments", multiple=True, metavar="KEY=VALUE", help="change a setting; repeatable")
@click.option(
    "--cni-bin-dir",
    "cni_bin_dirs",
    multiple=True,
    metavar="DIR",
    help="the Nodes' directory of CNI plugins, or auto; repeatable",
)
@click.option(
    "--cni-conf-dir", default="", metavar="DIR", help="the Nodes' directory of CNI configurations, or auto"
)
@click.option("--platform", type=_PLATFORMS, help="use this platform's settings; default: detected")
@click.option("--dry-run", is_flag=True, help="print one manifest for kubectl apply, and change nothing")
@click.option(
    "--skip-node-checks",
    is_flag=True,
    help="run no Pod on the Nodes: check neither them nor the image, and detect no CNI "
    "directories, datapath or kube-proxy",
)
@click.option("--skip-connectivity-check", is_flag=True, help="do not test the network with ordinary Pods")
@click.option("--allow-version-mismatch", is_flag=True, help="allow a downgrade, or another version's image")
@click.option(
    "--restart-unprotected-pods",
    is_flag=True,
    help="with CNI chaining, evict the running Pods that agents cannot attach, one at a time",
)
@click.option("--take-ownership", is_flag=True, help="upgrade an installation that kustomize made")
@click.option(
    "--no-wait",
    is_flag=True,
    help="exit after applying the manifests, without the health check and the network test",
)
@click.option("--wait", default="10m", show_default=True, metavar="DURATION", help="time limit of each step")
def _install(session: Session, platform: str | None, **options: Any) -> None:
    """Check the cluster, install antrea-py, wait until it is healthy, and test the Pod network.

    Run it again to upgrade or to change a setting. Your other settings are kept.
    """
    from antctl.install import installer

    chosen = installer.Options(platform=platform or "", **options)
    click.echo(installer.install(session, chosen, _progress), nl=False)


@click.command()
@click.option("--image", default="", metavar="IMAGE", help="the antrea-py image; required for the first run")
@click.option("--dry-run", is_flag=True, help="print the plan, and change nothing")
@click.option(
    "--nodes", multiple=True, metavar="NODE,...", help="move or roll back only these Nodes; repeatable"
)
@click.option("--rollback", is_flag=True, help="go back to the previous plugin")
@click.option("-y", "--yes", is_flag=True, help="accept the losses that the plan lists without asking")
@click.option(
    "--network-policies",
    type=click.Choice(["stage", "enforce"]),
    help="what to do with the NetworkPolicies that Flannel has ignored; default: ask",
)
@click.option(
    "--daemon-set",
    multiple=True,
    metavar="NAMESPACE/NAME",
    help="the DaemonSet of a plugin that antctl does not recognize",
)
@click.option(
    "--device",
    "devices",
    multiple=True,
    metavar="NAME",
    help="a network device of the previous plugin that antctl does not recognize; repeatable",
)
@click.option(
    "--set",
    "assignments",
    multiple=True,
    metavar="KEY=VALUE",
    help="change a setting, except when migrating from upstream Antrea; repeatable",
)
@click.option(
    "--cni-bin-dir",
    "cni_bin_dirs",
    multiple=True,
    metavar="DIR",
    help="the Nodes' CNI plugin directory; default: detected",
)
@click.option(
    "--cni-conf-dir",
    default="",
    metavar="DIR",
    help="the Nodes' CNI configuration directory; default: detected",
)
@click.option("--skip-connectivity-check", is_flag=True, help="do not check the Nodes with real packets")
@click.option("--wait", default="10m", show_default=True, metavar="DURATION", help="time limit of each step")
def _migrate(
    session: Session,
    nodes: tuple[str, ...],
    rollback: bool,
    yes: bool,
    network_policies: str | None,
    daemon_set: tuple[str, ...],
    devices: tuple[str, ...],
    **options: Any,
) -> None:
    """Print a plan to replace the cluster's network plugin with antrea-py, and carry it out.

    From upstream Antrea and from Flannel, Nodes move one at a time, and each is checked with real packets.
    Any other plugin is replaced on all Nodes at once. Run it again to resume.
    """
    from antctl.install.installer import Options
    from antctl.migrate import migrator

    names = list(dict.fromkeys(name.strip() for each in nodes for name in each.split(",")))
    if "" in names:
        raise CommandError("--nodes: a name is empty. To move all Nodes, omit the flag")
    if options["wait"] <= 0:
        raise CommandError("--wait must be longer than zero")
    installing = (options[name] for name in ("image", "assignments", "cni_bin_dirs", "cni_conf_dir"))
    if rollback and (any(installing) or network_policies or daemon_set or devices):
        raise CommandError(
            "--rollback takes no --image, --set, --cni-bin-dir, --cni-conf-dir, --network-policies, "
            "--daemon-set or --device"
        )
    chosen = Options(flows=False, skip_node_checks=False, take_ownership=True, no_wait=False, **options)
    request = migrator.Request(chosen, names, rollback, yes, network_policies or "", daemon_set, devices)
    migrator.migrate(
        session, request, migrator.Terminal(functools.partial(click.echo, nl=False), _progress, _ask)
    )


def _ask(question: str) -> str:
    _progress(question, nl=False)
    answer = sys.stdin.readline()
    if not (answer and sys.stdin.isatty()):  # no newline has been echoed
        _progress("")
    return answer.strip().lower()


@click.command()
@click.option("--wait", default="0", metavar="DURATION", help="wait this long for everything to be healthy")
@click.option(
    "-o",
    "--output",
    "form",
    default="table",
    type=click.Choice(["table", "json", "yaml"]),
    help="output format",
)
def _status(session: Session, wait: float, form: str) -> None:
    """Show whether controllers, agents, APIServices and policies are healthy, and what to do if not.

    The exit code is 0 if all are healthy, and 1 otherwise. A Node that joins has five minutes to start its
    agent, but --wait waits for it.
    """
    from antctl.kube.client import Kube
    from antctl.status import reporting

    kube = Kube(session)
    report = reporting.wait(kube, wait, _progress) if wait else reporting.snapshot(kube)
    components = [{"name": name, **dataclasses.asdict(each)} for name, each in report.items()]
    document = {"healthy": reporting.is_healthy(report), "components": components}
    click.echo(output.write(document, form, lambda _: reporting.to_text(report)), nl=False)
    if not reporting.is_healthy(report):
        raise CommandError("antrea-py is not healthy")


@click.command()
@click.option("-y", "--yes", is_flag=True, help="do not ask for confirmation")
@click.option(
    "--delete-policies", is_flag=True, help="also delete Antrea policies and all other Antrea resources"
)
@click.option(
    "--image", default="", metavar="IMAGE", help="image that cleans up Nodes; default: the installed one"
)
@click.option(
    "--cni-bin-dir",
    "cni_bin_dirs",
    multiple=True,
    metavar="DIR",
    help="the Nodes' CNI plugin directory; default: as installed",
)
@click.option(
    "--cni-conf-dir",
    default="",
    metavar="DIR",
    help="the Nodes' CNI configuration directory; default: as installed",
)
@click.option("--wait", default="5m", show_default=True, metavar="DURATION", help="time limit of each step")
def _uninstall(
    session: Session, yes: bool, delete_policies: bool, image: str, wait: float, **directories: Any
) -> None:
    """Remove antrea-py from the cluster and its Nodes. Your policies are kept by default."""
    from antctl.install.uninstaller import Uninstaller
    from antctl.kube.client import Kube
    from antctl.status import migration

    migration.require_none(Kube(session))
    uninstaller = Uninstaller(Kube(session), image, delete_policies, wait, _progress, **directories)
    _progress(uninstaller.consequences())
    if not yes and _ask("Continue? [y/N] ") not in ("y", "yes"):
        raise CommandError("nothing was removed: answer y, or add --yes")
    uninstaller.run()
    click.echo("antrea-py is removed. Recreate your Pods once the cluster has another CNI plugin.")
