"""Send flow records to a collector, from an agent or the aggregator."""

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
    """Connect to a collector over tcp, udp, tls or grpc. The last two verify its certificate.

    ``timeout`` applies to connecting and to each blocked write. Raises CollectorError.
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
