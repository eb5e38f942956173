"""Decide whether a new Pod may start while no controller is reachable.

Only the controller can compute a new Pod's policies and Egresses. So the Pod waits if a known policy, or an
Egress with strictEnforcement, selects it. No Node can learn its address either. So it also waits if a rule
may deny it as a peer, or if its address could inherit a rule that allowed an earlier Pod.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import TypeVar

import msgspec

from agent.core.cni.errors import TRY_AGAIN_LATER, CNIError
from agent.core.policies.objects import Policy
from agent.core.policies.readiness import PolicyReadiness
from apis import policy_subjects
from apis.kubernetes import codec
from apis.naming import SERVICE_ACCOUNT_LABEL
from apis.policy_subjects import Subject
from client.errors import ApiError, ConnectionFailed
from client.resources import CONFIG_MAPS, NAMESPACES, PODS
from client.rest import RestClient
from runtime.pace import paced

TIMEOUT = 10.0  # seconds for all requests to the Kubernetes API

T = TypeVar("T")


class _ConfigMap(msgspec.Struct, rename="camel"):
    binary_data: dict[str, str] = {}


class OfflineGate:
    """Decides whether a new Pod may start while no controller is reachable.

    ``namespace`` is the controller's Namespace. ``policies`` returns this Node's policies, and
    ``has_state`` whether those are complete.
    """

    def __init__(
        self,
        client: RestClient,
        namespace: str,
        readiness: PolicyReadiness,
        policies: Callable[[], Iterable[Policy]] = tuple,
        has_state: Callable[[], bool] = lambda: True,
    ) -> None:
        self._policies = policies
        self._has_state = has_state
        self._client = client
        self._namespace = namespace
        self._readiness = readiness
        readiness.gated = True

    async def check(self, namespace: str, name: str, uid: str, fresh: bool = True) -> None:
        """Raise CNIError if the Pod has to wait for a controller.

        ``fresh`` means that no Node knows the Pod's addresses from an earlier Pod.
        """
        confirmed = self._readiness.is_confirmed(uid)
        try:
            async with asyncio.timeout(TIMEOUT):
                reason = await self._reason_to_wait(namespace, name, confirmed, fresh)
            if not reason:
                if not confirmed:
                    self._readiness.note_unconfirmed(uid)
                return
        except (ApiError, ConnectionFailed, TimeoutError, ValueError, msgspec.DecodeError) as error:
            cause = str(error) or "the Kubernetes API does not respond"
            reason = f"a strict Egress or a network policy may select it ({cause})"
        raise CNIError(
            TRY_AGAIN_LATER,
            f"Pod {namespace}/{name} waits for antrea-controller, which is not reachable: {reason}. "
            "Restore the controller, or set newPodsWithoutController: Start in antrea-agent.conf "
            "to start Pods without their policies and Egresses",
        )

    async def _reason_to_wait(self, namespace: str, name: str, confirmed: bool, fresh: bool) -> str:
        subjects = await self._subjects(namespace, confirmed)
        if not confirmed and await self._is_selected(namespace, name, subjects):
            return "a strict Egress or a network policy selects it"
        if await self._is_selected(namespace, name, policy_subjects.denied_peers(subjects)):
            return "it is a peer of a network policy's rule that can deny traffic"
        if not fresh and policy_subjects.ALLOWED_PEERS in subjects:
            return "network policies may still allow its address for an earlier Pod"
        return ""

    async def _is_selected(self, namespace: str, name: str, subjects: list[Subject]) -> bool:
        subjects = [each for each in subjects if each.namespace in ("", namespace)]
        if not subjects:
            return False
        pod = await self._find(codec.PODS, PODS.path(namespace=namespace), name)
        home = await self._find(codec.NAMESPACES, NAMESPACES.path(), namespace)
        labels = {**(pod.metadata.labels or {}), SERVICE_ACCOUNT_LABEL: pod.spec.service_account_name}
        async for subject in paced(subjects):
            if subject.selects(namespace, home.metadata.labels or {}, labels):
                return True
        return False

    async def _subjects(self, namespace: str, confirmed: bool) -> list[Subject]:
        try:
            body = await self._client.get(CONFIG_MAPS.path(policy_subjects.NAME, self._namespace))
        except ApiError as error:
            if error.status != 404:
                raise
            # No controller has run yet, the ConfigMap has been deleted, or the controller is older.
            if not confirmed and not self._has_state():
                raise ValueError("no controller has sent this Node its policies yet") from error
            if not confirmed and self._has_enforced_policy(namespace):
                raise
            return []
        value = msgspec.json.decode(body, type=_ConfigMap).binary_data.get(policy_subjects.KEY, "")
        return await asyncio.to_thread(policy_subjects.decode, value)

    def _has_enforced_policy(self, namespace: str) -> bool:
        return any(
            policy.reference.namespace in ("", namespace) and not all(rule.staged for rule in policy.rules)
            for policy in self._policies()
        )

    async def _find(self, kind: codec.Codec[T], path: str, name: str) -> T:
        """Fetch one API object by name. Uses a list request, because the agent's role does not permit get."""
        _, found, _ = kind.page(await self._client.get(path, {"fieldSelector": f"metadata.name={name}"}))
        if not found:
            raise ValueError(f"the Kubernetes API has no {kind.kind} {name}")
        return found[0]
