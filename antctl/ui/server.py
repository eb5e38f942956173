"""Run the UI's web server: open its socket, start its tasks and print its URL."""

from __future__ import annotations

import asyncio
import logging
import os
import socket
import sys
import threading
import webbrowser
from collections.abc import Sequence
from contextlib import suppress

import uvicorn
from fastapi import FastAPI
from nicegui import ui

from antctl.api.session import Session, with_scheme
from antctl.errors import CommandError
from antctl.ui import tab
from antctl.ui.cluster.mirror import Cluster
from antctl.ui.guard import Guard
from antctl.ui.widgets.display import STATIC
from client import kubeconfig, kubeconfigfile
from client.rest import RestClient
from runtime import garbage, log
from runtime.tasks import Supervisor

PATIENCE = 10  # seconds for a request, unless -t says otherwise


def listen(ports: Sequence[int]) -> socket.socket:
    """Listen on the first free port. Raises CommandError."""
    for port in ports:
        try:
            listener = socket.create_server(("127.0.0.1", port))
        except OSError as error:
            reason = os.strerror(error.errno or 0)
        else:
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # connections inherit it
            return listener
    raise CommandError(f"cannot listen on 127.0.0.1:{port}: {reason}; choose another --port, or 0 for any")


def run(session: Session, listener: socket.socket, namespaces: Sequence[str], browser: bool) -> None:
    """Serve the UI until Ctrl-C."""
    log.setup()
    if not session.verbose:
        log.get("client.reflector").setLevel(logging.ERROR)  # the page says it
    if not session.timeout:
        session.timeout, session.timeout_text = PATIENCE, f"{PATIENCE}s"
    sys.setswitchinterval(0.001)  # threads compute while the loop answers keystrokes
    garbage.configure_gc()
    with suppress(KeyboardInterrupt):
        asyncio.run(_serve(session, listener, namespaces, browser))


async def _serve(session: Session, listener: socket.socket, namespaces: Sequence[str], browser: bool) -> None:
    cluster = await _connect(session, namespaces)
    application = FastAPI(openapi_url=None)
    tab.route(cluster)
    ui.run_with(
        application,
        favicon=STATIC / "icon.svg",
        dark=None,
        language="en-US",
        tailwind=False,
        binding_refresh_interval=None,
        reconnect_timeout=15,
        message_history_length=100,
        gzip_middleware_factory=None,
        # NiceGUI's addresses name its own version only; ours change without it.
        cache_control_directives="private, max-age=60",
        show_welcome_message=False,
    )
    guard = Guard(application, listener.getsockname()[1])
    # No access log: it would have the token.
    config = uvicorn.Config(
        guard,
        log_config=None,
        log_level="error",
        access_log=False,
        proxy_headers=False,
        ws_per_message_deflate=False,
        timeout_graceful_shutdown=2,
    )
    try:
        cluster.start()
        print(
            f"Showing {cluster.name} until Ctrl-C. Anyone with this address has your rights:", file=sys.stderr
        )
        print(guard.address, flush=True)
        if browser and _has_browser():
            threading.Thread(target=webbrowser.open, args=(guard.address_for_once(),), daemon=True).start()
        await uvicorn.Server(config).serve([listener])
    finally:
        await cluster.tasks.close()
        await cluster.rest.close()


async def _connect(session: Session, namespaces: Sequence[str]) -> Cluster:
    path = session.kubeconfig_path if kubeconfigfile.present(session.kubeconfig_path) else None
    endpoint = await kubeconfig.load(
        path, session.context, with_scheme(session.server) if session.server else None
    )
    name = kubeconfig.cluster_name(path, session.context) if path and not session.server else endpoint.url
    own = namespaces or [kubeconfig.namespace(path, session.context) if path else "default"]
    return Cluster(name, session, RestClient(endpoint, "antctl"), own, Supervisor())


def _has_browser() -> bool:
    """Return whether a graphical browser is available; otherwise Python would start a text browser."""
    return sys.platform != "linux" or any(map(os.environ.get, ("DISPLAY", "WAYLAND_DISPLAY", "BROWSER")))
