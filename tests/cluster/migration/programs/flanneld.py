"""A stand-in for flanneld with the VXLAN backend: its device, annotations, routes and iptables rules.

Like flanneld, it sets a peer's entries once for each change of the peer, and removes nothing when it stops.
"""

import json
import os
import signal
import ssl
import subprocess
import sys
import time
import urllib.request
from ipaddress import ip_network
from pathlib import Path

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
PREFIX = "flannel.alpha.coreos.com/"


def api(path, patch=None):
    headers = {
        "Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}",
        "Content-Type": "application/merge-patch+json",
    }
    url = f"https://{os.environ['KUBERNETES_SERVICE_HOST']}{path}"
    body = patch and json.dumps(patch).encode()
    request = urllib.request.Request(url, body, headers, method="PATCH" if patch else "GET")
    tls = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    with urllib.request.urlopen(request, context=tls, timeout=30) as response:
        return json.load(response)


def run(command, check=True):
    return subprocess.run(command.split(), check=check, capture_output=not check).returncode == 0


def add_rules(network, subnet):
    chains = {
        ("nat", "POSTROUTING", "FLANNEL-POSTRTG"): [
            "-m mark --mark 0x4000/0x4000 -j RETURN",
            f"-s {subnet} -d {network} -j RETURN",
            f"-s {network} -d {subnet} -j RETURN",
            f"! -s {network} -d {subnet} -j RETURN",
            f"-s {network} ! -d 224.0.0.0/4 -j MASQUERADE --random-fully",
            f"! -s {network} -d {network} -j MASQUERADE --random-fully",
        ],
        ("filter", "FORWARD", "FLANNEL-FWD"): [f"-s {network} -j ACCEPT", f"-d {network} -j ACCEPT"],
    }
    for (table, built_in, chain), rules in chains.items():
        if run(f"iptables -t {table} -N {chain}", check=False):
            for rule in (*(f"{chain} {each}" for each in rules), f"{built_in} -j {chain}"):
                run(f"iptables -t {table} -A {rule}")


def main(network):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    name = os.environ["NODE_NAME"]
    node = api(f"/api/v1/nodes/{name}")
    subnet, address = ip_network(node["spec"]["podCIDR"]), node["status"]["addresses"][0]["address"]
    run(
        f"ip link add flannel.1 mtu 1450 type vxlan id 1 local {address} dev eth0 dstport 8472 nolearning",
        False,
    )
    run(f"ip address replace {subnet[0]}/32 dev flannel.1")
    run("ip link set flannel.1 up")
    add_rules(network, subnet)
    mac = Path("/sys/class/net/flannel.1/address").read_text().strip()
    own = {
        "backend-type": "vxlan",
        "backend-data": json.dumps({"VNI": 1, "VtepMAC": mac}),
        "public-ip": address,
    }
    api(
        f"/api/v1/nodes/{name}/status", {"metadata": {"annotations": {PREFIX + k: v for k, v in own.items()}}}
    )
    Path("/run/flannel/subnet.env").write_text(
        f"FLANNEL_NETWORK={network}\nFLANNEL_SUBNET={subnet[1]}/{subnet.prefixlen}\nFLANNEL_MTU=1450\n"
    )
    known = {name: None}
    while True:
        for peer in api("/api/v1/nodes")["items"]:
            annotations, other = peer["metadata"]["annotations"], peer["metadata"]["name"]
            if other != name and (data := annotations.get(PREFIX + "backend-data")) != known.get(other):
                known[other], mac, cidr = (
                    data,
                    json.loads(data)["VtepMAC"],
                    ip_network(peer["spec"]["podCIDR"]),
                )
                run(f"ip neighbour replace {cidr[0]} lladdr {mac} dev flannel.1 nud permanent")
                run(f"bridge fdb replace {mac} dev flannel.1 dst {annotations[PREFIX + 'public-ip']} self")
                run(f"ip route replace {cidr} via {cidr[0]} dev flannel.1 onlink")
        time.sleep(1)


main(sys.argv[1])
