"""Compare a Service's target port with the ports that its Pods declare."""

from __future__ import annotations

from collections.abc import Mapping

from apis.kubernetes.core import PodSpec


def mismatch(service: str, target: int | str, protocol: str, pods: Mapping[str, PodSpec]) -> list[str]:
    """Return a warning if a Pod declares ports, but not the target port. ``pods`` is by NAMESPACE/NAME."""
    for name, spec in sorted(pods.items()):
        ports = spec.declared_ports()
        if not ports or any(
            each.protocol == protocol and target in (each.container_port, each.name) for each in ports
        ):
            continue
        declared = ", ".join(
            f"{each.container_port}/{each.protocol}" + (f" ({each.name})" if each.name else "")
            for each in ports
        )
        remedy = (
            "The Pod gets no traffic from this port: correct the name"
            if isinstance(target, str)
            else "Correct the targetPort, unless the Pod also listens there"
        )
        return [
            f"{service} has the targetPort {target}/{protocol}, but Pod {name} declares only {declared}. "
            + remedy
        ]
    return []
