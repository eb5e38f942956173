"""Check the domain names of flows in the lab of docs/tasks/flows.md, with a DNS server behind a Service."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from ipaddress import ip_address

from agent.net import dns
from lab.addressing import OUTSIDE
from lab.handle import Lab
from lab.inventory import LabPod
from tests.agent.packets import dnsserver
from tests.docs.reader import LabReader
from tests.e2e.test_flow_export import knock, opened
from tests.support.podnet import inside
from tests.support.waiting import wait_until

OBJECTS = """
apiVersion: v1
kind: Namespace
metadata: {name: domains}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: enforced, namespace: domains}
spec: {podSelector: {}, policyTypes: [Egress], egress: [{ports: [{port: 80}, {port: 5353, protocol: UDP}]}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: trial, namespace: domains, annotations: {policy.antrea.io/enforcement: audit}}
spec: {podSelector: {}}
---
apiVersion: v1
kind: Service
metadata: {name: dns, namespace: domains}
spec: {selector: {app: dns}, ports: [{port: 53, targetPort: 5353, protocol: UDP}]}
---
apiVersion: v1
kind: Pod
metadata: {name: dns, namespace: domains, labels: {app: dns}}
spec: {nodeName: node-2, containers: [{name: dns, image: dns, ports: [{containerPort: 80}]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: client, namespace: domains}
spec: {nodeName: node-1, containers: [{name: client, image: client}]}
"""


async def _pods(lab: Lab) -> dict[str, LabPod]:
    async with lab.client() as client:
        return {pod.full_name: pod for pod in await lab.pods(client)}


def check_domain_names(lab: Lab, reader: LabReader) -> None:
    """Allowed, denied and would-drop flows have the name that their Pod resolved."""
    (reader.directory / "domains.yaml").write_text(OBJECTS)
    reader.run("kubectl apply -f domains.yaml")
    reader.run("kubectl wait --for=condition=Ready pod --all -n domains")
    service = reader.run("kubectl get service dns -n domains -o jsonpath={.spec.clusterIP}")
    pods = asyncio.run(_pods(lab))
    client, server = pods["domains/client"], pods["domains/dns"]
    version = ip_address(service).version
    zone = {"api.example.com": [str(OUTSIDE[version])], "peer.test": [server.ips[0]]}

    def resolve() -> bool:
        with (
            opened(client, service, socket.SOCK_DGRAM) as asking,
            inside(server.netns),
            socket.socket(asking.family, socket.SOCK_DGRAM) as answering,
        ):
            answering.bind(("", 5353))
            for sock in asking, answering:
                sock.settimeout(2)
            for name in zone:
                asking.sendto(dns.question(1, name, dns.A if version == 4 else dns.AAAA), (service, 53))
                query, sender = answering.recvfrom(512)
                answering.sendto(dnsserver.answer(query, zone), sender)
                asking.recv(512)
        return True

    wait_until(resolve, ignoring=OSError)
    for [address] in zone.values():
        for port in (80, 81):
            knock(client, address, port)
    reader.run("antctl flows --to '*.example.com' --allowed  # prints: (api.example.com) TCP/80: allowed")
    reader.run("antctl flows -n domains --denied  # prints: (api.example.com) TCP/81: dropped")
    reader.run("antctl flows -n domains --would-drop --sum  # prints: domains/dns (peer.test) TCP/80")
    _check_suggested_names(reader, resolve)


def _check_suggested_names(reader: LabReader, resolve: Callable[[], bool]) -> None:
    """Suggested fqdn rules work beside isolation, staged and enforced, and a would-drop flow stays out."""
    suggest = "antctl flows -n domains --suggest-policy --fqdn"
    reader.run("kubectl label pod client -n domains app=client")
    reader.run("kubectl patch netpol trial -n domains -p 'spec: {ingress: [{ports: [{protocol: UDP}]}]}'")
    reader.run(f"{suggest} --audit | tee names.yaml  # prints: port: 5353")
    reader.run("kubectl apply -f names.yaml; kubectl delete netpol enforced trial -n domains")
    reader.run(f"{suggest}  # prints: left out: it would be dropped by staged K8sNetworkPolicy:domains/sugg")
    assert "staged" not in reader.run("antctl flows --to api.example.com --allowed")
    reader.run("kubectl annotate -f names.yaml --overwrite policy.antrea.io/enforcement=enforce")
    reader.run("antrea-lab probe domains/client domains/dns:80  # exits with 1 and prints: timeout")

    def connect() -> str:
        resolve()
        return reader.run("antrea-lab probe domains/client outside:80")

    wait_until(connect, ignoring=(OSError, AssertionError))
    again = reader.run(f"{suggest}  # prints: TCP/80 is left out: it would be dropped, because")
    assert "fqdn: api.example.com" in again
    assert "ipBlock" not in again
    assert "DNS" not in again, "queries to the Service's port 53 count, whatever its target port"
