"""``antctl check cluster`` before Antrea is installed, ``antctl check installation`` afterwards."""

from __future__ import annotations

import re

import click

from antctl.api.durations import duration
from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.errors import CommandError

DELAY = "--network-policy-delay"


def build(spec: Spec, mode: Mode) -> click.Command:
    if spec.name == "cluster":
        image = click.Option(
            ["--test-image"],
            default="",
            metavar="IMAGE",
            help="an image with sh, ls and modprobe; default: antrea-py, if a Node has it",
        )
        return leaf(spec, mode, _cluster, options=[image], output=None)
    options = [
        click.Option(
            ["-n", "--namespace"],
            default="kube-system",
            show_default=True,
            metavar="NAME",
            help="the Namespace that Antrea runs in",
        ),
        click.Option(["--run"], default="", metavar="REGEX", help="run only the tests whose names match"),
        click.Option(
            ["--test-image"],
            default="",
            metavar="IMAGE",
            help="an image with python3; default: the agents' image",
        ),
        click.Option(
            [DELAY],
            default="2s",
            show_default=True,
            metavar="DURATION",
            help="how long to wait for a policy to take effect; at least 1s",
        ),
    ]
    return leaf(spec, mode, _installation, options=options, output=None)


def _cluster(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    from antctl.api.lookup import in_lab
    from antctl.checks import cluster
    from antctl.checks.results import Results
    from antctl.kube.check_namespace import CheckNamespace
    from runtime.interrupts import ending_in_order

    if in_lab(session):
        raise CommandError("this is a lab: Antrea runs in it already; try `antctl check installation`")
    results = Results(_cluster_name(session), "uncertain")
    image = flags.get("test-image") or cluster.image(session)
    with ending_in_order(), CheckNamespace(session, image, results.say) as place:
        results.run(cluster.checks(session, place))
    return ""


def _installation(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    from antctl.api.lookup import in_lab
    from antctl.checks import encryption, gossip, installation
    from antctl.checks.results import Results
    from antctl.kube.check_namespace import CheckNamespace
    from runtime.interrupts import ending_in_order

    delay = duration(flags[DELAY.removeprefix("--")], DELAY)
    if delay < 1:
        raise CommandError(f"{DELAY} must be at least 1s")
    try:
        wanted = re.compile(flags.get("run", ""))
    except re.error as error:
        raise CommandError(f"--run: {flags['run']!r} is no regular expression: {error}") from error
    results = Results(_cluster_name(session), "skipped")
    lab = in_lab(session)
    if lab:
        image = installation.LAB_IMAGE
    else:
        image = flags.get("test-image") or installation.agent_image(session, flags["namespace"])
        results.say("Waiting for Antrea to be ready")
        installation.wait_for_antrea(session, flags["namespace"])
    with ending_in_order(), CheckNamespace(session, image, results.say) as place:
        checks = installation.prepare(session, place, delay).checks()
        checks["ipsec"] = lambda: encryption.check(session, "IPsec")
        checks["wireguard"] = lambda: encryption.check(session, "WireGuard")
        checks["memberlist"] = lambda: gossip.check(session, flags["namespace"])
        if lab:
            checks |= installation.NOT_IN_A_LAB
        chosen = {name: check for name, check in checks.items() if wanted.search(name)}
        if not chosen:
            raise CommandError(f"--run: no test matches; there are {', '.join(checks)}")
        results.run(chosen)
    return ""


def _cluster_name(session: Session) -> str:
    from client import kubeconfig, kubeconfigfile

    path = session.kubeconfig_path
    return kubeconfig.cluster_name(path, session.context) if kubeconfigfile.present(path) else "kubernetes"
