"""Validate Gateways. A cluster may have several, so each agent is limited to the one of its own Node."""

from __future__ import annotations

from apis.multicluster import names
from multicluster.admission.review import PRECONDITION_FAILED, Object, Review, metadata, require

_NODE_CLAIM = "authentication.kubernetes.io/node-name"  # tokens have it since Kubernetes 1.30


async def validate_gateway(controller: tuple[str, str], review: Review) -> None:
    """``controller`` is the Namespace and name of this process's ServiceAccount. Raises Denied."""
    if review.account == controller:
        return
    _, account = review.account
    require(
        account, f"Gateways are managed by the controller: annotate a Node with {names.GATEWAY}=true", 400
    )
    require(
        account == "antrea-agent",
        "Gateway can only be created or updated by Antrea Agent or Multi-cluster Controller",
        PRECONDITION_FAILED,
    )
    for node in review.request.user.extra.get(_NODE_CLAIM, ()):
        require(node == review.request.name, f"the agent of Node {node} may change only its own Gateway")
    require(
        review.old and _controller_fields(review.old) == _controller_fields(review.new),
        f"an agent may change only a Gateway's wireGuard and its annotation {names.GATEWAY_REPORT}",
    )


def _controller_fields(gateway: Object) -> Object:
    kept = {key: metadata(gateway, key) for key in ("labels", "finalizers", "ownerReferences")}
    kept["annotations"] = metadata(gateway, "annotations") | {names.GATEWAY_REPORT: None}
    return gateway | {"wireGuard": None, "metadata": kept}
