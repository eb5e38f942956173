"""Map static Pods to their mirror Pods.

The container runtime identifies a static Pod by kubelet's hash of its manifest. The controller uses the UID
of the mirror Pod, whose ``kubernetes.io/config.hash`` annotation holds that hash. Kubelet creates the mirror
Pod before the network, but continues without it if the API rejects it or is unavailable.
"""

from __future__ import annotations

import asyncio
import re

import msgspec

from agent.core.cni.errors import TRY_AGAIN_LATER, CNIError
from agent.core.cni.pods import find_pod
from agent.core.cni.requests import Request
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

_CONFIG_HASH = re.compile(r"[0-9a-f]{32}")  # uids of the API have dashes


def is_static(runtime_uid: str) -> bool:
    """Return whether the runtime's Pod UID is kubelet's hash of a static Pod manifest."""
    return _CONFIG_HASH.fullmatch(runtime_uid) is not None


class MirrorPods:
    def __init__(self, client: RestClient) -> None:
        self._client = client

    async def uid(self, request: Request, timeout: float) -> str:
        """Return the UID by which the controller knows the Pod. For a static Pod, wait for its mirror.

        Falls back to the runtime's UID if the API is unavailable. Raises CNIError if no mirror Pod appears in
        time, because the Pod's policies are then unknown.
        """
        if not is_static(request.pod_uid):
            return request.pod_uid
        backoff = Backoff(initial=0.05, maximum=1.0)
        try:
            async with asyncio.timeout(timeout):
                while True:
                    pod = await find_pod(self._client, request.namespace, request.pod)
                    if pod is not None and pod.config_hash == request.pod_uid:
                        return pod.uid
                    await asyncio.sleep(backoff.next())
        except TimeoutError:
            raise CNIError(
                TRY_AGAIN_LATER,
                f"{request.namespace}/{request.pod} is a static pod, and the API has no mirror pod of it "
                "yet: kubelet's log says why, if it cannot make one. Please retry later",
            ) from None
        except (ApiError, ConnectionFailed, msgspec.DecodeError) as error:
            logger.warning(
                "Failed to look up the mirror pod of %s/%s: %s", request.namespace, request.pod, error
            )
            return request.pod_uid
