"""An asynchronous client for the EC2 calls that Egress needs."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any, TypeVar

from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from botocore.parsers import ResponseParserError
from botocore.session import Session

from apis.addresses import IPAddress

T = TypeVar("T")

PAGE_SIZE = 100  # also the number of values in a filter; EC2 allows 200
# The standard mode retries throttled requests with exponential back-off and jitter.
_CONFIG = Config(connect_timeout=3, read_timeout=10, retries={"mode": "standard", "total_max_attempts": 3})
# The interface is gone, or does not have the address.
_NOT_ASSIGNED = ("InvalidNetworkInterfaceID.NotFound", "InvalidParameterValue")


class EC2Error(Exception):
    """A call failed. ``code`` is EC2's error code, or empty if EC2 did not answer."""

    def __init__(self, message: str, code: str = "") -> None:
        super().__init__(message)
        self.code = code


def _unexpected_response(detail: str) -> EC2Error:
    remedy = "check the controller's EC2 endpoint and proxy"
    return EC2Error(f"The EC2 API sent an unexpected response ({detail}); {remedy}")


@dataclass(frozen=True, slots=True)
class Interface:
    """A network interface that is attached to an instance."""

    id: str
    instance: str
    is_primary: bool
    addresses: set[IPAddress]
    limits: dict[int, int]  # the number of addresses that it can have, by IP version
    subnet: str = ""
    elastic: frozenset[IPAddress] = frozenset()  # those of its addresses that have an Elastic IP

    def free_slots(self, version: int) -> int:
        return self.limits[version] - sum(ip.version == version for ip in self.addresses)


def _require_request_id(parsed: dict[str, Any], **_: Any) -> None:
    """Reject a proxy's page, which botocore would take for an empty success."""
    if "Error" not in parsed and "RequestId" not in parsed["ResponseMetadata"]:
        raise ValueError("unexpected response without a request ID")


class EC2:
    """Runs botocore in a thread, one call at a time. The coroutines raise EC2Error."""

    def __init__(self, region: str) -> None:
        self._region = region
        self._client: Any = None
        self._limits: dict[str, dict[int, int]] = {}  # by instance type

    async def interfaces(self, instances: Collection[str]) -> list[Interface]:
        """Return the instances' interfaces. Instances that do not exist are left out."""
        return await self._call(lambda: list(self._describe(sorted(instances)))) if instances else []

    async def assign(self, interface: str, ip: IPAddress, *, reassign: bool) -> None:
        """Assign an address. ``reassign`` takes an IPv4 address from the interface that has it."""

        def request() -> None:
            if ip.version == 4:
                self._client.assign_private_ip_addresses(
                    NetworkInterfaceId=interface, PrivateIpAddresses=[str(ip)], AllowReassignment=reassign
                )
            else:
                self._client.assign_ipv6_addresses(NetworkInterfaceId=interface, Ipv6Addresses=[str(ip)])

        await self._call(request)

    async def unassign(self, interface: str, ip: IPAddress) -> None:
        """Remove an address from an interface, if it is there."""

        def request() -> None:
            if ip.version == 4:
                self._client.unassign_private_ip_addresses(
                    NetworkInterfaceId=interface, PrivateIpAddresses=[str(ip)]
                )
            else:
                self._client.unassign_ipv6_addresses(NetworkInterfaceId=interface, Ipv6Addresses=[str(ip)])

        try:
            await self._call(request)
        except EC2Error as error:
            if error.code not in _NOT_ASSIGNED:
                raise

    def close(self) -> None:
        client, self._client = self._client, None
        if client is not None:
            client.close()

    async def _call(self, request: Callable[[], T]) -> T:
        def connect_and_request() -> T:
            if self._client is None:
                self._client = Session().create_client("ec2", self._region or None, config=_CONFIG)
                self._client.meta.events.register("after-call.ec2", _require_request_id)
            return request()

        try:
            return await asyncio.to_thread(connect_and_request)
        except ClientError as error:
            details = error.response.get("Error", {})
            code = details.get("Code") or ""
            # The encoded part differs each time, and would rewrite the condition on every retry.
            message = (details.get("Message") or "").partition(" Encoded authorization")[0][:500]
            if not code:  # for example, a proxy's error page
                status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode")
                raise _unexpected_response(f"HTTP status {status}") from error
            raise EC2Error(f"{error.operation_name} failed: {code}: {message}", code) from error
        except (BotoCoreError, ResponseParserError, OSError, ValueError) as error:
            self.close()  # a new client looks for credentials again
            remedy = "check egressAWS.region, and the controller's AWS credentials and route to EC2"
            raise EC2Error(f"The EC2 API cannot be used: {str(error)[:500]}; {remedy}") from error
        except (AttributeError, KeyError, TypeError) as error:  # botocore does not validate responses
            raise _unexpected_response(repr(error)) from error

    def _describe(self, instances: list[str]) -> Iterator[Interface]:
        for start in range(0, len(instances), PAGE_SIZE):
            # Unlike InstanceIds, a filter can be paged, and does not fail because of one unknown instance.
            pages = self._client.get_paginator("describe_instances").paginate(
                Filters=[{"Name": "instance-id", "Values": instances[start : start + PAGE_SIZE]}],
                PaginationConfig={"PageSize": PAGE_SIZE},
            )
            for instance in filter(None, pages.search("Reservations[].Instances[]")):
                for described in instance.get("NetworkInterfaces", ()):
                    yield self._interface(instance, described)

    def _interface(self, instance: dict[str, Any], described: dict[str, Any]) -> Interface:
        private = described.get("PrivateIpAddresses", ())
        addresses = [each["PrivateIpAddress"] for each in private]
        addresses += [each["Ipv6Address"] for each in described.get("Ipv6Addresses", ())]
        attachment = described.get("Attachment", {})
        return Interface(
            described["NetworkInterfaceId"],
            instance["InstanceId"],
            attachment.get("DeviceIndex") == 0 and not attachment.get("NetworkCardIndex"),
            set(map(ip_address, addresses)),
            {  # a delegated prefix takes the place of an address
                version: limit - len(described.get(f"Ipv{version}Prefixes", ()))
                for version, limit in self._type_limits(instance["InstanceType"]).items()
            },
            described.get("SubnetId", ""),
            frozenset(ip_address(each["PrivateIpAddress"]) for each in private if each.get("Association")),
        )

    def _type_limits(self, instance_type: str) -> dict[int, int]:
        if instance_type not in self._limits:
            [described] = self._client.describe_instance_types(InstanceTypes=[instance_type])["InstanceTypes"]
            self._limits[instance_type] = {
                version: described["NetworkInfo"].get(f"Ipv{version}AddressesPerInterface", 0)
                for version in (4, 6)
            }
        return self._limits[instance_type]
