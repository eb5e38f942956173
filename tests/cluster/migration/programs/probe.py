"""The program of the probing Pods. It finds its peers and writes its log in a directory that all Pods share.

An "app" Pod serves, connects to the other apps ten times a second, and keeps one connection open to each.
An "intruder" Pod sends them datagrams, which a NetworkPolicy denies.
"""

import os
import signal
import socket
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

PORT = 8080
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


def connect(kind, peer, target):
    while True:
        try:
            with socket.create_connection((address_of(target), PORT), TIMEOUT) as connection:
                seen = connection.recv(100).decode()
            log(kind, peer, {os.environ["POD_IP"]: "ok", "": "closed"}.get(seen, f"source={seen}"))
        except OSError as error:
            log(kind, peer, type(error).__name__)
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
