"""How flow records reach a collector: from an agent, and from the aggregator."""

from __future__ import annotations

from client.flowsenders.address import Address
from client.flowsenders.sender import ClientTLS, CollectorError, Sender
from client.flowsenders.sockets import Format, SocketSender

__all__ = ["ClientTLS", "CollectorError", "Format", "Sender", "connect"]


async def connect(
    host: str,
    port: int,
    protocol: str,
    *,
    observation_domain: int,
    tls: ClientTLS | None = None,
    form: Format = Format(),
    timeout: float = 30.0,
) -> Sender:
    """``protocol`` is tcp, udp, tls or grpc; the last two verify the collector's certificate.

    ``timeout`` bounds connecting, and later each wait for the collector to read. Raises CollectorError.
    """
    address = Address(host, port, protocol)
    sender: Sender
    if protocol == "grpc":
        from client.flowsenders.grpcstream import GRPCSender

        sender = GRPCSender(address, timeout, observation_domain)
    else:
        sender = SocketSender(address, timeout, observation_domain, form)
    await sender.open(tls or ClientTLS())
    return sender
