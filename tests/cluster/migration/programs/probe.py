"""The program of the probing Pods. It finds its peers and writes its log in a directory that all Pods share.

An "app" Pod serves, connects to the other apps ten times a second, and keeps one connection open to each.
An "intruder" Pod sends them datagrams, which a NetworkPolicy denies.
"""

import errno
import os
import signal
import socket
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

PORT = 8080
FIRST_PORTS = {"pod": 10_000, "service": 20_000}  # below the ephemeral ports of the long connections
TIMEOUT = 15  # seconds, so that a busy machine does not look like a broken network
SHARED, NAME = Path("/shared"), sys.argv[1]


def log(*words):
    with (SHARED / f"{NAME}.log").open("a") as file:
        print(time.monotonic(), NAME, *words, file=file)


def address_of(name):
    while not (path := SHARED / f"{name}.ip").exists():
        time.sleep(0.1)
    return path.read_text()


def start(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def serve():
    def echo(connection, client):
        with connection, suppress(OSError):
            connection.sendall(client.encode())
            while data := connection.recv(100):
                connection.sendall(data)

    server = socket.create_server(("", PORT))
    while True:
        connection, (client, _) = server.accept()
        start(echo, connection, client)


def receive():
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind(("", PORT))
    while True:
        log("intrusion", server.recv(100).decode(), "passed")


def unused_port(kind):
    """Return a source port that this probe has not used for 1,000 seconds, even if its Pod has restarted.

    An unanswered attempt leaves a conntrack entry, with kube-proxy too. For up to two minutes, that entry
    sends another attempt from the same port to the Service's old endpoint.
    """
    return FIRST_PORTS[kind] + int(time.monotonic() * 10) % 10_000


def connect(kind, peer, target):
    while True:
        address, port = address_of(target), unused_port(kind)
        with socket.socket() as connection:
            connection.settimeout(TIMEOUT)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # other peers' probes share it
            try:
                connection.bind(("", port))
                connection.connect((address, PORT))
                seen = connection.recv(100).decode()
                result = {os.environ["POD_IP"]: "ok", "": "closed"}.get(seen, f"source={seen}")
            except OSError as error:
                result = f"{errno.errorcode.get(error.errno, 'timeout')},port={port}"
        log(kind, peer, result)
        time.sleep(0.1)


def stay_connected(peer):
    while True:
        address = address_of(peer)
        with suppress(OSError), socket.create_connection((address, PORT), 2) as connection:
            connection.recv(100)
            try:
                while address_of(peer) == address:
                    connection.settimeout(300)
                    connection.sendall(b".")
                    if not connection.recv(1):
                        break
                    log("long", peer, "ok")
                    time.sleep(0.1)
            finally:
                log("long", peer, "broken")
        time.sleep(0.1)


def intrude(peer):
    while True:
        with socket.socket(type=socket.SOCK_DGRAM) as client, suppress(OSError):  # a new connection each time
            client.sendto(NAME.encode(), (address_of(peer), PORT))
        time.sleep(0.02)


signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
if NAME.startswith("app"):
    start(serve)
    start(receive)
    (SHARED / f"{NAME}.new").write_text(os.environ["POD_IP"])
    (SHARED / f"{NAME}.new").replace(SHARED / f"{NAME}.ip")
for peer in sys.argv[2:]:
    if NAME.startswith("intruder"):
        start(intrude, peer)
    elif peer != NAME:
        start(connect, "pod", peer, peer)
        start(connect, "service", peer, f"service-{peer}")
        start(stay_connected, peer)
signal.pause()
