"""The oidc and gcp auth providers of a kubeconfig, with an issuer behind real TLS."""

import asyncio
import base64
import json

import pytest
from aiohttp import web

from antctl.api.transport import exchange
from client import kubeconfig
from client.authproviders import AuthProvider
from runtime.errors import ConfigurationError
from tests.client.test_rest import Secured, users, write_kubeconfig

PAST, FUTURE = 1_000_000_000, 30_000_000_000


def id_token(expiry, subject="~~~???"):  # the subject needs base64's URL alphabet
    claims = json.dumps({"sub": subject, "exp": expiry}).encode()
    return f"header.{base64.urlsafe_b64encode(claims).decode().rstrip('=')}.signature"


class Issuer(Secured):
    """Issues a new refresh token with each ID token."""

    def __init__(self):
        super().__init__()
        self.refresh_tokens = []
        self.expiry = FUTURE

    async def handle(self, request):
        if request.path == "/.well-known/openid-configuration":
            return web.json_response({"token_endpoint": f"{self.url}/token"})
        if request.path != "/token":
            return await super().handle(request)
        if request.headers["Authorization"] != "Basic " + base64.b64encode(b"antctl:s3cret").decode():
            return web.Response(status=401)
        self.refresh_tokens.append((await request.post())["refresh_token"])
        refresh_token = f"s3cret-{len(self.refresh_tokens)}"
        return web.json_response({"id_token": id_token(self.expiry), "refresh_token": refresh_token})


@pytest.fixture
async def issuer():
    async with Issuer().running() as running:
        yield running


@pytest.fixture
def write(issuer, tmp_path):
    def write(name="oidc", user=None, **changes):
        config = {
            "idp-issuer-url": issuer.url,
            "idp-certificate-authority-data": base64.b64encode(issuer.authority.certificate).decode(),
            "client-id": "antctl",
            "client-secret": "s3cret",
            "refresh-token": "s3cret-0",
            "id-token": id_token(PAST),
        } | {key.replace("_", "-"): value for key, value in changes.items()}
        provider = {"auth-provider": {"name": name, "config": config}}
        return str(write_kubeconfig(tmp_path / "config", issuer, provider | (user or {})))

    return write


async def token_of(endpoint):
    return (await endpoint.headers())["Authorization"].removeprefix("Bearer ")


async def test_a_valid_id_token_is_not_refreshed(issuer, write):
    token = id_token(FUTURE, "stored")
    assert await token_of(await kubeconfig.load(write(id_token=token))) == token
    assert not issuer.refresh_tokens


async def test_each_refresh_uses_the_newest_refresh_token(issuer, write):
    issuer.expiry = PAST
    endpoint = await kubeconfig.load(write())
    issuer.expiry = FUTURE
    assert [await token_of(endpoint) for _ in range(2)] == [id_token(FUTURE)] * 2
    assert issuer.refresh_tokens == ["s3cret-0", "s3cret-1"]


async def test_a_failed_refresh_is_not_repeated_for_each_request(issuer, write, monkeypatch):
    monkeypatch.setattr(AuthProvider, "_retry_seconds", AuthProvider._retry_seconds * 1000)
    issuer.expiry = PAST
    endpoint = await kubeconfig.load(write())
    write(client_id="other")
    for _ in range(2):
        with pytest.raises(OSError, match="401"):
            await token_of(endpoint)
        write()
    assert len(issuer.refresh_tokens) == 1


async def test_the_issuers_ca_file_is_relative_to_the_kubeconfig(issuer, write, tmp_path):
    (tmp_path / "issuer.crt").write_bytes(issuer.authority.certificate)
    path = write(idp_certificate_authority="issuer.crt", idp_certificate_authority_data="")
    assert await token_of(await kubeconfig.load(path)) == id_token(FUTURE)


async def test_a_401_picks_up_a_new_login_from_the_file(write):
    endpoint = await kubeconfig.load(write())
    write(id_token=id_token(FUTURE, "new"))
    endpoint.note_response(401, await endpoint.headers())
    assert await token_of(endpoint) == id_token(FUTURE, "new")


async def test_antctl_sends_the_token_and_the_client_certificate(issuer, write, tmp_path):
    def whoami():
        endpoint = kubeconfig.load_blocking(write(user=users(issuer, tmp_path)[2][0]))
        return json.loads(exchange(endpoint, "GET", "/whoami", None, None, "*/*", 60).text)

    seen = await asyncio.to_thread(whoami)
    assert seen == {"authorization": f"Bearer {id_token(FUTURE)}", "client": ["alice"]}


@pytest.mark.parametrize(
    ("expiry", "token"), [("2001-01-01T00:00:00Z", "new"), ("2999-01-01T00:00:00Z", "old")]
)
@pytest.mark.parametrize("new_expiry", ["2999-01-01T00:00:00Z", None])
async def test_the_gcp_command_runs_only_for_an_expired_token(write, expiry, token, new_expiry):
    output = json.dumps({"credential": {"access_token": "new", "token_expiry": new_expiry}})
    path = write("gcp", access_token="old", expiry=expiry, cmd_path="echo", cmd_args=f"'{output}'")
    assert await token_of(await kubeconfig.load(path)) == token


async def test_the_gcp_output_is_read_at_the_configured_keys(write, tmp_path):
    output = tmp_path / "output"
    output.write_text('{"token": "expired", "valid": {"until": "2001-01-01T00:00:00Z"}}')
    path = write(
        "gcp", cmd_path="cat", cmd_args=str(output), token_key="{.token}", expiry_key="{.valid.until}"
    )
    endpoint = await kubeconfig.load(path)
    output.write_text('{"token": "new"}')
    assert await token_of(endpoint) == "new"


async def test_an_unknown_provider_is_ignored_if_the_user_has_a_token(write):
    assert await token_of(await kubeconfig.load(write("azure", {"token": "static"}))) == "static"


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"idp_certificate_authority_data": ""}, "CERTIFICATE_VERIFY_FAILED"),
        ({"idp_issuer_url": "http://127.0.0.1:1"}, "not an HTTPS URL"),
        ({"client_id": "other"}, "401"),
        ({"refresh_token": None}, "nor a refresh-token"),
        ({"id_token": "s3cret"}, "not a JSON Web Token"),
        ({"name": "gcp"}, "nor a cmd-path"),
        ({"name": "gcp", "expiry": "soon"}, "expiry"),
        ({"name": "gcp", "cmd_path": "echo", "cmd_args": "s3cret"}, "returned no token"),
        ({"name": "gcp", "cmd_path": "echo", "cmd_args": "{}"}, "token-key"),
        ({"name": "azure"}, "unsupported auth-provider 'azure'"),
        ({"user": {"auth-provider": "oidc"}}, "not a mapping"),
    ],
)
async def test_a_failure_is_reported_without_secrets(issuer, write, changes, problem):
    with pytest.raises(ConfigurationError, match=problem) as raised:
        await kubeconfig.load(write(**changes))
    assert "s3cret" not in str(raised.value)
    assert not issuer.refresh_tokens
