"""Random writes to one Namespace, made both in the Kubernetes API and in the model."""

from __future__ import annotations

import itertools
import json

from client.resources import NETWORK_POLICIES, PODS
from tests.controller import objects
from tests.watchcheck.model import APPS, NODES, Pod, Policy, group_name

MAX_PODS, MAX_POLICIES = 8, 4


class Workload:
    apps = APPS

    def __init__(self, client, namespace, chance):
        self._client, self._namespace, self._chance = client, namespace, chance
        self._serial = itertools.count(1)
        self._uids = {}  # of the policies, by name

    async def write(self):
        """Send exactly one request."""
        if self._chance.random() < 0.65:
            await self._write_pod(f"pod-{self._chance.randrange(MAX_PODS)}")
        else:
            await self._write_policy(f"policy-{self._chance.randrange(MAX_POLICIES)}")

    async def _write_pod(self, name):
        namespace, pods, app = self._namespace.name, self._namespace.pods, self._chance.choice(self.apps)
        path = PODS.path(name, namespace)
        if name not in pods:
            pods[name] = Pod(self._chance.choice(NODES), app)
            await self._client.create(
                PODS.path("", namespace), objects.pod(namespace, name, pods[name].node, app=app)
            )
        elif not pods[name].ip:
            await self._set_ip(name)
        elif self._chance.random() < 0.7:
            pods[name] = pods[name]._replace(app=app)
            await self._client.patch(path, {"metadata": {"labels": {"app": app}}})
        else:
            del pods[name]
            await self._client.request("DELETE", path, query={"gracePeriodSeconds": "0"})

    async def _set_ip(self, name):
        namespace, pods = self._namespace.name, self._namespace.pods
        ip = "10.{}.{}.{}".format(ord(namespace), *divmod(next(self._serial) % 65536, 256))
        pods[name] = pods[name]._replace(ip=ip)
        status = {"podIP": ip, "podIPs": [{"ip": ip}]}
        await self._client.patch(PODS.path(name, namespace, "status"), {"status": status})

    async def _write_policy(self, name):
        namespace, policies = self._namespace.name, self._namespace.policies
        path = NETWORK_POLICIES.path(name, namespace)
        if name in self._uids and self._chance.random() < 0.3:
            del policies[self._uids.pop(name)]
            await self._client.delete(path)
            return
        target, source = self._chance.choices(self.apps, k=2)
        port = next(self._serial) % 65535 + 1
        rule = objects.allow_from(app=source) | {"ports": [{"port": port}]}
        manifest = objects.policy(namespace, name, {"matchLabels": {"app": target}}, ingress=[rule])
        if name in self._uids:
            await self._client.patch(path, manifest)
        else:
            created = await self._client.create(NETWORK_POLICIES.path("", namespace), manifest)
            self._uids[name] = json.loads(created)["metadata"]["uid"]
        policies[self._uids[name]] = Policy(
            group_name(namespace, target), group_name(namespace, source), port
        )


class Barrier(Workload):
    """Changes a selected Pod, to show that a replica has also seen earlier Pod writes that had no effect."""

    apps = APPS[:1]

    async def write(self):
        if not self._uids:
            await self._write_policy("barrier")
        elif not self._namespace.pods:
            await self._write_pod("barrier")
        else:
            await self._set_ip("barrier")
