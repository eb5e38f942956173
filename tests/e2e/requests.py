"""Run commands and send requests from a network namespace."""

import socket
import subprocess

from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually


def run(namespace: str | None, *commands: str) -> str:
    script = ["nsenter", f"--net={namespace}", "sh", "-ec", "\n".join(commands)]
    return subprocess.check_output(script, text=True)


def request(namespace: str | None, ip: str, port: int = 80, timeout: float = 2.0) -> str:
    """Return the server's reply to a request of several segments, or the name of the error."""
    with inside(namespace):
        client = socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET)
    with client:
        client.settimeout(timeout)
        try:
            client.connect((ip, port))
            client.sendall(b"x" * 4000 + b"\n")
            return client.recv(100).decode().partition("\n")[0]
        except OSError as error:
            return type(error).__name__


async def expect(reply: str, namespace: str | None, ip: str, port: int = 80) -> None:
    timeout = 0.3 if reply == "TimeoutError" else stretched(1)
    await eventually(
        lambda: request(namespace, ip, port, timeout) == reply,
        f"{namespace} gets {reply} from {ip}:{port}",
        timeout=20,
    )
