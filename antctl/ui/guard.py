"""Middleware that admits only the user's own browser tabs, on every route and websocket.

The Host check stops DNS rebinding, Origin and Sec-Fetch-Site stop other sites, and the token stops other
local users. The token is exchanged for a cookie at once, so a view's URL is safe to share.
"""

from __future__ import annotations

import secrets
from urllib.parse import quote

from starlette.datastructures import MutableHeaders
from starlette.requests import HTTPConnection
from starlette.responses import PlainTextResponse, RedirectResponse, Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

HEADERS = {
    # NiceGUI starts from inline scripts, and Vue compiles templates.
    "Content-Security-Policy": "default-src 'self'; script-src 'self' 'unsafe-inline' 'unsafe-eval'; "
    "style-src 'self' 'unsafe-inline'; img-src 'self' data:; base-uri 'none'; form-action 'self'; "
    "frame-ancestors 'none'",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
}


class Guard:
    def __init__(self, application: ASGIApp, port: int) -> None:
        self._application = application
        self._hosts = [name if port == 80 else f"{name}:{port}" for name in ("127.0.0.1", "localhost")]
        self._cookie = f"antctl-ui-{port}"  # cookies know no ports
        self._token = secrets.token_urlsafe(24)
        self._once = ""
        self.address = f"http://{self._hosts[0]}/?token={self._token}"

    def address_for_once(self) -> str:
        """Return a single-use URL for the browser's command line, which other local users can read."""
        self._once = secrets.token_urlsafe(24)
        return f"http://{self._hosts[0]}/?token={self._once}"

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update(HEADERS)
            await send(message)

        own = None if scope["type"] == "lifespan" else self._own_answer(HTTPConnection(scope))
        if own is not None and scope["type"] == "websocket":
            await send({"type": "websocket.close"})  # before the handshake: 403
        else:
            await (own or self._application)(scope, receive, with_headers)

    def _own_answer(self, request: HTTPConnection) -> Response | None:
        """Return a response that rejects or redirects the request, or None if it may pass."""
        if request.headers.get("host") not in self._hosts:
            return PlainTextResponse(f"antctl ui answers only as {' and '.join(self._hosts)}.\n", 403)
        if _from_another_site(request):
            return PlainTextResponse("antctl ui does not answer other sites.\n", 403)
        offered = request.query_params.get("token", "")
        if _same(offered, self._once):
            self._once, offered = "", self._token
        if _same(offered, self._token):
            return self._welcome(request)
        if _same(request.cookies.get(self._cookie, ""), self._token):
            return None
        return PlainTextResponse(
            "This browser has no valid token. Open the address that `antctl ui` printed, then come back.\n",
            401,
        )

    def _welcome(self, request: HTTPConnection) -> Response:
        query = request.url.remove_query_params("token").query
        place = f"http://{request.headers['host']}/{quote(request.scope['path'].lstrip('/'))}"
        answer = RedirectResponse(f"{place}?{query}" if query else place, 303)
        answer.set_cookie(self._cookie, self._token, httponly=True, samesite="lax")
        return answer


def _from_another_site(request: HTTPConnection) -> bool:
    """Return whether another site sent the request. Following a link is allowed, as it changes nothing."""
    headers = request.headers
    if "origin" in headers or request.scope.get("method") not in ("GET", "HEAD"):
        return headers.get("origin") != f"http://{headers['host']}"
    foreign = headers.get("sec-fetch-site", "none") not in ("none", "same-origin")
    return foreign and headers.get("sec-fetch-dest") != "document"


def _same(offered: str, secret: str) -> bool:
    return bool(secret) and secrets.compare_digest(offered.encode(), secret.encode())
