"""Keep an additional OpenFlow connection open, next to the flow programmer's."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.connection import Connection, OpenFlowError
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)


async def keep_connected(
    socket: str | Path, use: Callable[[Connection], Coroutine[Any, Any, None]], *, controller_id: int = 0
) -> None:
    """Run ``use`` with each new connection, until cancelled. It is cancelled when its connection is lost.

    Failures are only logged, because the bridge's owner reports an outage.
    """
    backoff = Backoff(initial=0.1, maximum=1, reset_after=10)
    while True:
        try:
            connection = await Connection.open(socket, controller_id=controller_id)
            try:
                await connection.unless_lost(use(connection))
                await connection.lost()
            finally:
                await connection.close()
        except (OSError, OpenFlowError, CodecError) as error:
            logger.log(log.V(2), "The OpenFlow connection to %s failed, retrying: %s", socket, error)
        await backoff.wait()
