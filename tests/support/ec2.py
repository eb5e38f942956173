"""A stand-in for the EC2 API, with its documented refusals, paging, throttling and stale reads.

moto leaves a reassigned address on both interfaces and enforces no limits, so it cannot test moves.
"""

from __future__ import annotations

import copy
import os
import random
from contextlib import asynccontextmanager

from aiohttp import web

REGION = "eu-west-1"
LIMIT = 4  # addresses of each family on an interface, as on a t3.small
PAGE = 2  # EC2 may return fewer results than MaxResults


class Refused(Exception):
    """The arguments are the error code and the HTTP status."""


def use_endpoint(monkeypatch, port):
    """Point the AWS SDK at loopback, and away from this machine's credentials."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name, value in {
        "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}",
        "AWS_ACCESS_KEY_ID": "dummy",
        "AWS_SECRET_ACCESS_KEY": "dummy",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
        "no_proxy": "127.0.0.1",
    }.items():
        monkeypatch.setenv(name, value)


def xml(value):
    if isinstance(value, dict):
        return "".join(f"<{key}>{xml(each)}</{key}>" for key, each in value.items())
    return "".join(xml({"item": each}) for each in value) if isinstance(value, list) else str(value)


class FakeEC2:
    """Instance i-N has the interface eni-N, whose addresses are ``addresses[N]``."""

    def __init__(self, addresses, on_change=lambda: None):
        self.addresses = addresses
        self.elastic = set()  # the addresses that have an Elastic IP
        self.subnets = {}  # by instance number; the default is subnet-0
        self.actions = []
        self.refusal = None  # for every request
        self.response = None  # an HTTP status and a body, for every request
        self.fault_rate = 0.0  # of throttled requests, and of lost replies
        self.stale = None  # described in place of ``addresses``
        self._on_change = on_change
        self._random = random.Random(1)

    def freeze_descriptions(self):
        self.stale = copy.deepcopy(self.addresses)

    def holder(self, ip):
        return next((number for number, ips in self.addresses.items() if ip in ips), None)

    @asynccontextmanager
    async def serving(self, sock):
        runner = web.ServerRunner(web.Server(self._handle, access_log=None))
        await runner.setup()
        await web.SockSite(runner, sock).start()
        try:
            yield self
        finally:
            await runner.cleanup()

    async def _handle(self, request):
        form = await request.post()
        assert f"/{REGION}/ec2/aws4_request" in request.headers["Authorization"]
        self.actions.append(form["Action"])
        if self.response:
            return web.Response(status=self.response[0], text=self.response[1])
        try:
            if self.refusal:
                raise Refused(self.refusal, 403)
            if self._random.random() < self.fault_rate:
                raise Refused("RequestLimitExceeded", 503)
            answer = self._describe(form) if form["Action"].startswith("Describe") else self._change(form)
            if self._random.random() < self.fault_rate:
                raise Refused("InternalError", 500)
        except Refused as refused:
            code, status = refused.args
            errors = {"Errors": {"Error": {"Code": code, "Message": "refused"}}}
            return web.Response(status=status, text=xml({"Response": errors}))
        return web.Response(text=xml({"Response": {"requestId": len(self.actions), **answer}}))

    def _describe(self, form):
        if form["Action"] == "DescribeInstanceTypes":
            limits = {"ipv4AddressesPerInterface": LIMIT, "ipv6AddressesPerInterface": LIMIT}
            return {"instanceTypeSet": [{"networkInfo": limits}]}
        assert form["Filter.1.Name"] == "instance-id"
        assert 5 <= int(form["MaxResults"]) <= 1000
        found = [each for each in (self.stale or self.addresses).items() if f"i-{each[0]}" in form.values()]
        start = int(form.get("NextToken", 0))
        page = [{"instancesSet": [self._instance(*each)]} for each in found[start : start + PAGE]]
        return {"reservationSet": page} | ({"nextToken": start + PAGE} if found[start + PAGE :] else {})

    def _change(self, form):
        number = int(form["NetworkInterfaceId"].removeprefix("eni-"))
        ip = form["Ipv6Addresses.1" if "Ipv6" in form["Action"] else "PrivateIpAddress.1"]
        holder = self.holder(ip)
        if number not in self.addresses:
            raise Refused("InvalidNetworkInterfaceID.NotFound", 400)
        if form["Action"].startswith("Unassign"):
            if holder != number:
                raise Refused("InvalidParameterValue", 400)
            self.elastic.discard(ip)
        elif holder is not None and (
            form.get("AllowReassignment") != "true" or self.subnets.get(holder) != self.subnets.get(number)
        ):
            raise Refused("InvalidParameterValue", 400)
        elif sum((":" in each) == (":" in ip) for each in self.addresses[number] if each != ip) >= LIMIT:
            raise Refused("PrivateIpAddressLimitExceeded", 400)
        else:
            self.addresses[number].append(ip)
        if holder is not None:
            self.addresses[holder].remove(ip)
        self._on_change()
        return {}

    def _instance(self, number, ips):
        associations = {ip: {"association": {"publicIp": "198.51.100.1"}} for ip in self.elastic}
        private = [{"privateIpAddress": ip, **associations.get(ip, {})} for ip in ips if ":" not in ip]
        interface = {
            "networkInterfaceId": f"eni-{number}",
            "subnetId": self.subnets.get(number, "subnet-0"),
            "attachment": {"deviceIndex": 0},
            "privateIpAddressesSet": private,
            "ipv6AddressesSet": [{"ipv6Address": ip} for ip in ips if ":" in ip],
        }
        return {"instanceId": f"i-{number}", "instanceType": "t3.small", "networkInterfaceSet": [interface]}
