"""Check that a resume and a rollback do not depend on the Pod network that a migration interrupts."""

from __future__ import annotations

import os
import socket
import ssl
from collections.abc import Iterable, Sequence
from contextlib import suppress
from urllib.parse import urlsplit

from antctl.errors import CommandError
from antctl.kube import manifests
from antctl.kube.client import CONTROLLER, CORE, DAEMON_SETS, Kube, Object, abbreviate, name_of
from antctl.migrate import webhooks
from antctl.migrate.nodes import Nodes
from antctl.migrate.objects import qualified
from antctl.migrate.plan import Plan

_CONNECT_DIRECTLY = "Use a kubeconfig that connects to kube-apiserver directly."


class WebhookCheck:
    """Finds blocking admission webhooks. ``saved`` are the previous plugin's objects. Raises CommandError.

    Replicas on other Nodes do not help: the moving Node may run kube-apiserver, or its tunnel to the Pods.
    """

    def __init__(self, kube: Kube, nodes: Nodes, saved: Iterable[Object]) -> None:
        self._kube, self._nodes = kube, nodes
        own = manifests.own_objects([manifests.BASE, *manifests.OPTIONAL])
        self._workloads = [own[path] for path in (CONTROLLER, *DAEMON_SETS)]
        self._workloads += [obj for obj in saved if obj.get("kind") in ("DaemonSet", "Deployment")]

    def describe(self, plan: Plan, nodes: Sequence[str]) -> None:
        for hook in self._find(nodes):
            if hook.uses_pod_network:
                plan.obstacles.append(_blocking(hook))
            else:
                plan.losses.append(
                    f"A resume and a rollback need the admission webhook {hook.name} ({hook.configuration}). "
                    "Its address is outside the Pod network, but antctl cannot tell whether it works without "
                    "that network. If in doubt, set its failurePolicy to Ignore."
                )

    def require(self, nodes: Sequence[str]) -> None:
        """Check again just before Nodes move, because an operator may have restored its webhook."""
        for hook in self._find(nodes):
            if hook.uses_pod_network:
                raise CommandError(_blocking(hook))

    def _find(self, names: Sequence[str]) -> list[webhooks.Webhook]:
        writes = webhooks.needed_writes([self._nodes.by_name[name] for name in names], self._workloads)
        return webhooks.find(self._kube, list(writes)) if names else []


def _blocking(hook: webhooks.Webhook) -> str:
    return (
        f"The admission webhook {hook.name} has failurePolicy Fail, and runs in the Pod network. Without "
        f"that network it would block writes to {abbreviate(list(hook.resources))}, so antctl could neither "
        "continue nor roll back. Set the policy to Ignore while Nodes move: kubectl edit "
        f"{hook.configuration}"
    )


def describe_api_access(kube: Kube, plan: Plan, stopped_pods: Iterable[Object]) -> None:
    """Add to the plan whatever would disconnect antctl from the Kubernetes API when these Pods stop."""
    url, hostname = kube.session.endpoint().url, socket.gethostname()
    own = [pod for pod in stopped_pods if (pod["spec"].get("hostname") or name_of(pod)) == hostname]
    if own and "KUBERNETES_SERVICE_HOST" in os.environ:
        plan.obstacles.append(
            f"antctl runs in the Pod {qualified(own[0])}, which would stop. Run it outside the Pod network."
        )
    elif urlsplit(url).path.startswith("/k8s/clusters/"):
        plan.obstacles.append(
            "antctl connects through Rancher's agent Pod, which would stop, so it could neither resume nor "
            f"roll back. {_CONNECT_DIRECTLY}"
        )
    elif _uses_another_ca(kube):
        plan.losses.append(
            f"{url} is not verified with the cluster's own CA, so it may be a proxy. If it needs a Pod of "
            f"this cluster, as Teleport does, antctl can neither resume nor roll back. {_CONNECT_DIRECTLY}"
        )


def _uses_another_ca(kube: Kube) -> bool:
    published = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    bundle = kube.get(f"{CORE}/configmaps/kube-root-ca.crt").get("data", {}).get("ca.crt")
    with suppress(ValueError, TypeError, ssl.SSLError):
        published.load_verify_locations(cadata=bundle)
    tls, own = kube.session.endpoint().tls, set(published.get_ca_certs(binary_form=True))
    return bool(own) and own.isdisjoint(tls.get_ca_certs(binary_form=True) if tls else ())
