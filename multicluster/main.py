"""Start antrea-mc-controller. Every replica serves the webhooks; the holder of the Lease runs the roles."""

from __future__ import annotations

import os
from collections.abc import Sequence

import click

from apis.multicluster import names
from client import kubeconfig
from client.endpoint import Endpoint
from client.leaderelection.leader_tasks import LeadersClient, LeaderTasks, Work
from client.leaderelection.lease import Leadership
from client.rest import RestClient
from multicluster import config, serving
from multicluster.config import Settings
from multicluster.leader.role import run_leader
from multicluster.member.role import run_member
from runtime import command
from runtime.tasks import Supervisor


async def serve(supervisor: Supervisor, settings: Settings) -> None:
    endpoint = await kubeconfig.load(settings.kubeconfig or None)
    kube = RestClient(endpoint, names.CONTROLLER)
    supervisor.on_close("the Kubernetes client", kube.close)
    await serving.serve_webhooks(supervisor, settings, kube)
    await serving.serve_health_and_metrics(supervisor, settings)

    pod = os.environ.get("POD_NAME", "")
    leadership = Leadership(
        kube, settings.namespace, pod, names.CONTROLLER, settings.election.lease_seconds, reports_health=True
    )

    def connect(target: Endpoint) -> LeadersClient:
        return LeadersClient(target, names.CONTROLLER, leadership)

    writer = connect(endpoint)
    roles: dict[str, Work] = {}
    if settings.leader_namespace:
        roles["mc-leader"] = lambda: run_leader(writer, settings.leader_namespace, settings.config)
    if settings.member_namespace:
        roles["mc-member"] = lambda: run_member(writer, settings.member_namespace, settings.config, connect)
    supervisor.on_close("the Lease holder's client", writer.close)
    supervisor.on_close("the Lease", leadership.release)
    supervisor.start("leadership", leadership.run)
    supervisor.start("roles", LeaderTasks(leadership, writer, roles).run)


_command = command.daemon(
    names.CONTROLLER,
    "Shares Services and policies across a ClusterSet, as its leader, as a member, or as both.",
    config.load,
    serve,
    [
        click.Argument(["role"], type=click.Choice(["leader", "member", "both"])),
        click.Option(["--kubeconfig"], default="", metavar="FILE", help="default: the Pod's ServiceAccount"),
        click.Option(
            ["--leader-namespace"],
            envvar="LEADER_NAMESPACE",
            default="",
            metavar="NAME",
            help=f"default for both: {names.LEADER_NAMESPACE}",
        ),
    ],
)


def main(arguments: Sequence[str] | None = None) -> None:
    try:
        command.run(_command, arguments)
    except click.UsageError as error:
        error.show()
        raise SystemExit(error.exit_code) from None


if __name__ == "__main__":
    main()
