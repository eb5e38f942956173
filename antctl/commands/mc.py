"""The flags of the ``antctl mc`` commands, which antctl/multicluster implements."""

from __future__ import annotations

from typing import Any

import click

from antctl import output
from antctl.api.durations import duration
from antctl.api.mode import Mode
from antctl.cli import global_options, session_of
from antctl.cli.registry import Spec
from antctl.errors import CommandError
from antctl.kube.client import Kube
from antctl.multicluster import deploy, joinconfig, listing, membership, status, tokens
from antctl.status.reporting import is_healthy
from apis.multicluster import names

_NO_NAMESPACE = "Namespace must be specified"
_leader_namespace = click.option(
    "-n", "--namespace", default="", metavar="NAME", help="the leader's Namespace; required"
)
_cluster_set = click.option("--clusterset", default="", metavar="ID", help="the ClusterSet's name; required")
_output = click.option(
    "-o",
    "--output",
    "form",
    default="table",
    type=click.Choice(["table", "json", "yaml"]),
    help="output format",
)
_name = click.argument("name", default="")


def build(spec: Spec, mode: Mode) -> click.Command:
    command = _COMMANDS.get(spec.name) or _COMMANDS[spec.group]

    def invoke(**values: Any) -> None:
        assert command.callback is not None
        if (namespace := values["namespace"]) and not names.is_dns_label(namespace):
            raise CommandError(f"--namespace: {namespace[:100]!r} is not a valid Namespace name")
        command.callback(Kube(session_of(mode, values)), **values)

    return click.Command(
        spec.name,
        callback=invoke,
        params=[*command.params, *_EXTRA_OPTIONS.get(spec.name, ()), *global_options()],
        help=command.help or spec.help,
        short_help=spec.help,
        context_settings={"help_option_names": ["-h", "--help"]},
    )


def _require(value: object, message: str) -> None:
    if not value:
        raise CommandError(message)


def _command_name() -> str:
    return str(click.get_current_context().command.name)


@click.command()
@click.option("-n", "--namespace", default="", metavar="NAME", help="the controller's Namespace; required")
@click.option("--image", default="", metavar="IMAGE", help="the antrea-py image; default: the installed one")
@click.option("--set", "assignments", multiple=True, metavar="KEY=VALUE", help="change a setting; repeatable")
@click.option(
    "--antrea-version",
    default="",
    metavar="VERSION",
    help="the version to install, which must be antctl's own or `latest`",
)
@click.option(
    "-f",
    "--manifest-file",
    default="",
    metavar="FILE",
    help="apply this manifest instead of the built-in one",
)
@click.option("--dry-run", is_flag=True, help="print the manifest, and change nothing")
@click.option(
    "--wait",
    default="5m",
    show_default=True,
    metavar="DURATION",
    help="how long to wait for the controller; 0 means do not wait",
)
def _deploy(kube: Kube, wait: str, **options: Any) -> None:
    _require(options["namespace"], _NO_NAMESPACE)
    role = _command_name().removesuffix("cluster")
    deploy.run(kube, deploy.Options(role=role, wait=duration(wait, "--wait"), **options), click.echo)


@click.command()
@_leader_namespace
@_cluster_set
@click.option("--clusterid", default="", metavar="ID", help="this cluster's ID; required")
@click.option("-j", "--join-config-file", default="", metavar="FILE", help="save the join parameters here")
def _init(kube: Kube, namespace: str, clusterset: str, clusterid: str, join_config_file: str) -> None:
    _require(namespace, _NO_NAMESPACE)
    _require(clusterset, "ClusterSet must be provided")
    _require(clusterid, "ClusterID must be provided")
    membership.init(kube, clusterset, namespace, clusterid, join_config_file, click.echo)


@click.command()
@click.option(
    "-f",
    "--config-file",
    default="",
    metavar="FILE",
    help="the output of `antctl mc get joinconfig`; `-` is stdin",
)
@click.option(
    "-n",
    "--namespace",
    default="",
    metavar="NAME",
    help="the member controller's Namespace; default: kube-system",
)
@click.option("--clusterset", default="", metavar="ID", help="the ClusterSet's name")
@click.option("--clusterid", default="", metavar="ID", help="this cluster's ID")
@click.option("--leader-clusterid", default="", metavar="ID", help="the leader's cluster ID")
@click.option("--leader-namespace", default="", metavar="NAME", help="the leader's Namespace")
@click.option("--leader-apiserver", default="", metavar="URL", help="the leader's Kubernetes API")
@click.option("--token-secret-name", default="", metavar="NAME", help="an existing Secret with the token")
@click.option(
    "--token-secret-file", default="", metavar="FILE", help="the manifest of a Secret with the token"
)
@click.option("--skip-checks", is_flag=True, help="do not contact the leader from this machine")
@click.option("--wait", default="1m", show_default=True, metavar="DURATION", help="time limit for connecting")
def _join(kube: Kube, config_file: str, skip_checks: bool, wait: str, **flags: str) -> None:
    """Check the token, address ranges, tunnel settings and MTU, then join this cluster to a ClusterSet.

    Flags override the file. A failed join undoes its changes.
    """
    config, secret = joinconfig.load(config_file, flags)
    membership.join(kube, config, secret, skip_checks, duration(wait, "--wait"), click.echo)


@click.command()
@click.option(
    "-n",
    "--namespace",
    default="kube-system",
    show_default=True,
    metavar="NAME",
    help="the member controller's Namespace",
)
@_cluster_set
def _leave(kube: Kube, namespace: str, clusterset: str) -> None:
    _remove(kube, namespace, clusterset)


@click.command()
@_leader_namespace
@_cluster_set
def _destroy(kube: Kube, namespace: str, clusterset: str) -> None:
    _remove(kube, namespace, clusterset)


def _remove(kube: Kube, namespace: str, clusterset: str) -> None:
    _require(clusterset, "ClusterSet must be provided")
    _require(namespace, _NO_NAMESPACE)
    membership.remove(kube, clusterset, namespace, click.echo)


@click.command()
@_name
@_leader_namespace
@click.option("--cluster-id", default="", metavar="ID", help="the member's cluster ID; required")
@click.option("-o", "--output-file", default="", metavar="FILE", help="save the token's Secret here")
def _create_token(kube: Kube, name: str, namespace: str, cluster_id: str, output_file: str) -> None:
    _require(namespace, _NO_NAMESPACE)
    _require(cluster_id, "--cluster-id must be specified")
    _require(name, "token name must be specified")
    tokens.create(kube, name, namespace, cluster_id, output_file, click.echo)


@click.command()
@_name
@_leader_namespace
def _delete_token(kube: Kube, name: str, namespace: str) -> None:
    _require(namespace, _NO_NAMESPACE)
    _require(name, "token name must be specified")
    tokens.delete(kube, name, namespace, click.echo)


@click.command()
@_name
@click.option("-n", "--namespace", default="", metavar="NAME", help="the ClusterSet's Namespace")
@click.option("-A", "--all-namespaces", is_flag=True, help="list all Namespaces")
@_output
def _get(
    kube: Kube, name: str, namespace: str, all_namespaces: bool, form: str, cluster_id: str = ""
) -> None:
    _require(namespace or all_namespaces or _command_name() != "membertoken", _NO_NAMESPACE)
    scope = "" if all_namespaces else namespace or "default"
    click.echo(listing.get(kube, _command_name(), name, scope, form, cluster_id), nl=False)


@click.command()
@_leader_namespace
@click.option("--member-token", default="", metavar="NAME", help="include this token and its cluster ID")
def _get_join_config(kube: Kube, namespace: str, member_token: str) -> None:
    _require(namespace, _NO_NAMESPACE)
    click.echo(listing.join_config(kube, namespace, member_token), nl=False)


@click.command()
@click.option(
    "-n",
    "--namespace",
    default="",
    metavar="NAME",
    help="the ClusterSet's Namespace; default: all Namespaces",
)
@click.option("--wait", default="0", metavar="DURATION", help="wait this long for everything to be healthy")
@_output
def _status(kube: Kube, namespace: str, wait: str, form: str) -> None:
    """Show the leader, members, gateways, Services and replicated policies, and how to fix any problem.

    The exit code is 0 if all are healthy, and 1 otherwise.
    """
    reports = status.wait(kube, namespace, duration(wait, "--wait"))
    documents = [each.to_document() for each in reports]
    click.echo(
        output.write(documents, form, lambda _: "\n".join(each.to_text() for each in reports)), nl=False
    )
    _require(all(is_healthy(each.components) for each in reports), "the ClusterSet is not healthy")


_COMMANDS = {
    "init": _init,
    "join": _join,
    "leave": _leave,
    "destroy": _destroy,
    "status": _status,
    "joinconfig": _get_join_config,
    "mc create": _create_token,
    "mc delete": _delete_token,
    "mc deploy": _deploy,
    "mc get": _get,
}
_EXTRA_OPTIONS = {
    "membercluster": [
        click.Option(
            ["--leader-namespace"],
            default="",
            metavar="NAME",
            help="also act as the leader of a ClusterSet in this Namespace",
        )
    ],
    "resourceexport": [
        click.Option(["--cluster-id"], default="", metavar="ID", help="only this member's exports")
    ],
}
