"""The ConfigMap antrea-cluster-identity, from which other tools read the cluster's UUID."""

from __future__ import annotations

import uuid

from client.errors import ApiError, ConnectionFailed
from client.resources import CONFIG_MAPS
from client.rest import RestClient
from controller.features.installation.namespaces import namespace_metadata
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

CONFIG_MAP = "antrea-cluster-identity"


async def publish_identity(client: RestClient, namespace: str) -> None:
    """Create the ConfigMap unless it exists, retrying until that succeeds."""
    backoff = Backoff(initial=0.5, maximum=300)
    while True:
        try:
            await _create(client, namespace)
            return
        except (ApiError, ConnectionFailed) as error:
            if isinstance(error, ApiError) and error.reason == "AlreadyExists":
                return
            logger.warning("Failed to create the ConfigMap %s/%s, retrying: %s", namespace, CONFIG_MAP, error)
        await backoff.wait()


async def _create(client: RestClient, namespace: str) -> None:
    # The flow aggregator uses this UID while the ConfigMap is missing, so its records keep their cluster ID.
    system = await namespace_metadata(client, "kube-system")
    document = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": CONFIG_MAP, "labels": {"app": "antrea"}},
        "data": {"uuid": system["uid"] if system else str(uuid.uuid4())},
    }
    await client.create(CONFIG_MAPS.path(namespace=namespace), document)
