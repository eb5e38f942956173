"""A burst of requests that one access review releases does not delay health checks or other users."""

import asyncio
import time

from aiohttp import web
from aiohttp.test_utils import make_mocked_request

from apiserver.auth import Decision, User
from apiserver.authentication import StaticTokens
from apiserver.server import ApiServer


async def test_health_checks_and_other_users_overtake_a_burst_of_reports():
    reviewed, answered = asyncio.Event(), []

    class SharedReview:
        async def authorize(self, user, info):
            await reviewed.wait()
            return Decision(True)

    async def report(ctx):
        time.sleep(0.002)  # noqa: ASYNC251  # stands for the handler's processor time
        return web.Response()

    async def send(method, path, user):
        request = make_mocked_request(method, path, headers={"Authorization": f"Bearer {user}"})
        assert (await server.handle(request)).status == 200
        answered.append(user)

    users = StaticTokens({name: User(name) for name in ("agent", "kubelet", "operator")})
    server = ApiServer(title="Test", version={}, authenticators=[users], authorizer=SharedReview())
    server.path("/reports", report)
    burst = asyncio.gather(*(send("POST", "/reports", "agent") for _ in range(300)))
    await asyncio.sleep(0)
    reviewed.set()
    await asyncio.sleep(0)
    await asyncio.gather(send("GET", "/livez", "kubelet"), send("POST", "/reports", "operator"), burst)
    assert max(answered.index("kubelet"), answered.index("operator")) < 60
