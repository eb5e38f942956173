"""Readers of the aggregator's stream port, with the tokens and roles of a real kube-apiserver."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any

import grpc
import pytest
import yaml

from aggregator import streamservice
from aggregator.streamaccess import MAX_NAMESPACES, StreamAccess
from apiserver import delegation
from client import kubeconfig
from client.resources import CONFIG_MAPS
from client.rest import RestClient
from lab import apply
from lab.ports import reserve
from tests.aggregator.records import whole
from tests.aggregator.streamreader import reader
from tests.aggregator.test_connections import CA, IDENTITY
from tests.deploy import helm
from tests.kubernetes.accounts import account, namespace
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.flow_aggregator import MANIFESTS, NAME
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(600)]


async def test_a_reader_gets_only_the_flows_of_its_namespaces(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(streamservice, "RECHECK_SECONDS", 0)
    monkeypatch.setattr(delegation, "ReviewedAccess", partial(delegation.ReviewedAccess, cache_seconds=0))
    accounts = [namespace("shop"), account("shop", "team"), account("shop", "audit")]
    await apply.apply_all(cluster.kube, [*apply.read([MANIFESTS / "access.yaml"]), *accounts])
    for kind, name in (("clusterrolebinding", "audit"), ("rolebinding", "team")):
        cluster.kubectl(
            "-n",
            "shop",
            "create",
            kind,
            name,
            "--clusterrole=antrea-flow-reader",
            f"--serviceaccount=shop:{name}",
        )
    team, audit = await cluster.token("shop", "team"), await cluster.token("shop", "audit")
    port, shop = reserve(), {"namespaces": ["shop"]}
    async with RestClient(await kubeconfig.load(str(await cluster.account(NAME, NAME)))) as kube:
        access = delegation.Access(kube, tmp_path, "", lambda authority: None)
        stream = streamservice.FlowStream(8, StreamAccess(access.tokens, access.authorizer))
        stream.take([whole(1), whole(2, source_pod_namespace="bank")])
        async with stream.serving("127.0.0.1", port, IDENTITY), reader(port, CA.certificate) as get_flows:

            async def read(token: str, *filters: Any) -> list[int] | str:
                try:
                    return [
                        flow.stats.packet_total_count
                        async for each in get_flows(token, *filters)
                        for flow in each.flows
                    ]
                except grpc.aio.AioRpcError as error:
                    return str(error.code().name)

            async def team_gets(expected: list[int] | str) -> bool:
                return await read(team, shop) == expected

            await eventually(lambda: team_gets([1]), "the team reads its own flow", ignoring=API_ERRORS)
            assert await read(audit) == [1, 2]
            assert await read(team, shop, {"namespaces": ["bank"]}) == []
            assert await read("", shop) == await read("invalid", shop) == "UNAUTHENTICATED"
            for names in ([], [""], ["bank"], ["shop", "bank"]):
                assert await read(team, {"namespaces": names}) == "PERMISSION_DENIED"
            assert (
                await read(team, {"namespaces": [f"n{n}" for n in range(MAX_NAMESPACES + 1)]})
                == "INVALID_ARGUMENT"
            )

            following = [get_flows(team, shop, follow=True) for _ in range(streamservice.MAX_READERS // 2)]
            for call in following:
                assert len((await call.read()).flows) == 1
            assert await read(team, shop) == "RESOURCE_EXHAUSTED"
            assert await read(audit) == [1, 2]

            cluster.kubectl("-n", "shop", "delete", "rolebinding", "team")
            await eventually(
                lambda: team_gets("PERMISSION_DENIED"), "the role is revoked", ignoring=API_ERRORS
            )
            stream.take([whole(3)])
            for call in following:
                with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
                    await call.read()

            # Without flows/peers, a Pod of another Namespace is hidden, also from filters.
            cluster.kubectl(
                "-n", "shop", "create", "rolebinding", "team", "--role=own", "--serviceaccount=shop:team"
            )
            rules = [{"apiGroups": ["flow.antrea.io"], "resources": ["flows"], "verbs": ["list"]}]
            roles = "/apis/rbac.authorization.k8s.io/v1/namespaces/shop/roles"
            await cluster.kube.create(roles, {"metadata": {"name": "own"}, "rules": rules})
            stream.take([whole(4, destination_pod_namespace="bank", destination_pod_name="secret")])
            await eventually(lambda: team_gets([1, 3, 4]), "the team has its own role", ignoring=API_ERRORS)
            assert await read(audit, shop, {"pod_names": ["secret"]}) == [4]
            assert await read(team, shop, {"pod_names": ["secret"]}) == []
            assert "secret" not in str([each async for each in get_flows(team, shop)])


async def test_helm_requires_authentication_unless_the_port_is_already_open(cluster: Cluster) -> None:
    def section(**values: bool) -> Any:
        words = ("template", "-n", NAME, helm.CHARTS / NAME, "--dry-run=server", "--take-ownership")
        text = helm.run(
            *words, values={"flowStreamService": {"enable": True, **values}}, kubeconfig=cluster.kubeconfig
        )
        return yaml.safe_load(helm.objects(text)[f"ConfigMap/{NAME}-configmap"]["data"][f"{NAME}.conf"])[
            "flowStreamService"
        ]

    assert section() == {"enable": True, "requireAuthentication": True}
    older = '{"flowStreamService": {"enable": true}}'
    metadata = {
        "name": f"{NAME}-configmap",
        "annotations": {"antrea.io/from-values": f'{{"{NAME}.conf": {older}}}'},
    }
    await apply.apply_all(cluster.kube, [namespace(NAME)])
    await cluster.kube.create(
        CONFIG_MAPS.path(namespace=NAME), {"metadata": metadata, "data": {f"{NAME}.conf": older}}
    )
    assert section() == {"enable": True}
    assert section(requireAuthentication=True) == {"enable": True, "requireAuthentication": True}
