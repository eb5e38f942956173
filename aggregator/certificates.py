"""Maintain the aggregator's CA and the objects derived from it, under upstream's names.

    Secret flow-aggregator-ca-tls ─┬▶ Secret flow-aggregator-client-tls   the agents' client certificate
                                   ├▶ ConfigMap flow-aggregator-ca        the CA for agents
                                   ├▶ the APIService's caBundle           the CA for kube-apiserver
                                   └▶ a serving certificate, in memory

Every write includes the resourceVersion that was read, so replicas agree on one CA.
"""

from __future__ import annotations

import asyncio
from base64 import b64decode, b64encode
from collections.abc import Callable
from typing import Any

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from aggregator.identity import Identity
from apis.flow import standin
from apiserver.certificates import KeyPair
from apiserver.issuing import create_authority, issue
from client.errors import ApiError
from client.resources import API_SERVICES, CONFIG_MAPS, SECRETS, Resource
from client.rest import RestClient
from runtime import log
from runtime.backoff import Backoff
from runtime.loopclock import loop_time
from runtime.tls import KeyType

logger = log.get(__name__)

NAME = "flow-aggregator"
CA_SECRET, CLIENT_SECRET, CA_CONFIG_MAP = f"{NAME}-ca-tls", f"{NAME}-client-tls", f"{NAME}-ca"
_KEYS = ("tls.crt", "tls.key")


class Certificates:
    def __init__(
        self, kube: RestClient, namespace: str, address: str, key_type: KeyType | None = None
    ) -> None:
        """Create the certificate manager. ``address`` is an additional name for the serving certificate.

        ``key_type`` is the type of that certificate's key.
        """
        self._key_type = key_type
        self._kube = kube
        self._namespace = namespace
        self._names = [name for name in (f"{NAME}.{namespace}.svc", address) if name]
        self._identity: Identity | None = None
        # If kube-apiserver cannot reach this process, each return blocks the deletion of Namespaces again.
        self._returns = Backoff(initial=60, maximum=300, jitter=0, reset_after=600)
        self._next_return = float("-inf")

    async def sync(self, serve: Callable[[Identity], None] = lambda _: None) -> Identity:
        """Reissue certificates that are missing, damaged or expiring. Raises ApiError and ConnectionFailed.

        Calls ``serve`` before it changes the APIService. kube-apiserver reads the discovery document at once
        after a change, and if that fails, kubectl does not find the resource until the next refresh.
        """
        authority = await self._secret(CA_SECRET, None, lambda: create_authority(f"{NAME}-ca"))
        await self._secret(CLIENT_SECRET, authority, lambda: issue(authority, "flow-exporter", client=True))
        published = await self._read(CONFIG_MAPS.path(CA_CONFIG_MAP, self._namespace))
        if published.get("data") != (data := {"ca.crt": authority.certificate.decode()}):
            await self._write(CONFIG_MAPS, CA_CONFIG_MAP, {**published, "kind": "ConfigMap", "data": data})
        known = self._identity
        if known is None or known.authority != authority.certificate or known.pair.needs_renewal():
            pair = await asyncio.to_thread(issue, authority, NAME, names=self._names, key_type=self._key_type)
            known = self._identity = Identity(authority.certificate, pair)
        serve(known)
        await self._publish_bundle(b64encode(authority.certificate).decode())
        return known

    async def _secret(self, name: str, issuer: KeyPair | None, make: Callable[[], KeyPair]) -> KeyPair:
        secret = await self._read(SECRETS.path(name, self._namespace))
        pair = KeyPair(*(b64decode((secret.get("data") or {}).get(key) or "") for key in _KEYS))
        if not _usable(pair, issuer):
            pair = make()
            data = {"tls.crt": pair.certificate, "tls.key": pair.key}
            await self._write(
                SECRETS, name, {"kind": "Secret", "type": "kubernetes.io/tls", **secret, "data": data}
            )
        return pair

    async def _publish_bundle(self, bundle: str) -> None:
        """Set the APIService's caBundle, if it belongs to this aggregator; a cluster may have several.

        Also take it back from antrea-controller, which stands in while the aggregator is unavailable.
        """
        path = API_SERVICES.path(standin.API_SERVICE)
        found = await self._read(path)
        spec, replaced = found.get("spec", {}), standin.replaced_service(found)
        service = msgspec.to_builtins(replaced) or spec.get("service") or {}
        if service.get("namespace") != self._namespace or (replaced and loop_time() < self._next_return):
            return
        if replaced or spec.get("caBundle") != bundle:
            version = found["metadata"]["resourceVersion"]
            metadata = {"resourceVersion": version, "annotations": {standin.SAVED: None}}
            await self._kube.patch(
                path, {"metadata": metadata, "spec": {"service": service, "caBundle": bundle}}
            )
        if replaced:
            self._next_return = loop_time() + self._returns.next()
            logger.info("Took the APIService %s back from antrea-controller", standin.API_SERVICE)

    async def _read(self, path: str) -> Any:
        try:
            return (await self._kube.request("GET", path)).json()
        except ApiError as error:
            if error.status != 404:
                raise
            return {}

    async def _write(self, resource: Resource, name: str, body: dict[str, Any]) -> None:
        if "metadata" in body:
            await self._kube.update(resource.path(name, self._namespace), body)
        else:
            new = {"apiVersion": "v1", "metadata": {"name": name, "labels": {"app": NAME}}, **body}
            await self._kube.create(resource.path(namespace=self._namespace), new)
        logger.info("The %s %s/%s has a new certificate", body["kind"], self._namespace, name)


def _usable(pair: KeyPair, issuer: KeyPair | None) -> bool:
    try:
        if issuer:
            pair.leaf.verify_directly_issued_by(issuer.leaf)
        # Only its public half is looked at here, and validating an RSA key would hold the loop.
        key = load_pem_private_key(pair.key, None, unsafe_skip_rsa_key_validation=True)
        return key.public_key() == pair.leaf.public_key() and not pair.needs_renewal()
    except (ValueError, TypeError, InvalidSignature):
        return False
