"""Read the file server credentials from a SupportBundleCollection's Secret."""

from __future__ import annotations

import base64
import binascii
from typing import Any, Final

import msgspec

from apis.antrea.supportbundles import BundleServerAuthConfiguration
from client.errors import ApiError
from client.resources import SECRETS
from client.rest import RestClient

KEYS: Final = {  # of the Secret, by authType (Antrea v2.7)
    "APIKey": ("apikey",),
    "BearerToken": ("token",),
    "BasicAuthentication": ("username", "password"),
}


class Unusable(Exception):
    """The collection's credentials are missing or invalid."""


class _Secret(msgspec.Struct):
    data: dict[str, str] | None = None


async def credentials(client: RestClient, wanted: BundleServerAuthConfiguration) -> dict[str, Any]:
    """Return credentials in controlplane.antrea.io format. Raises Unusable, ApiError, ConnectionFailed."""
    reference = wanted.auth_secret
    if reference is None:
        raise Unusable("spec.authentication.authSecret is missing: it names the Secret for the file server")
    if wanted.auth_type not in KEYS:
        raise Unusable(f"spec.authentication.authType is not one of {', '.join(KEYS)}")
    where = f"Secret {reference.namespace}/{reference.name}"
    try:
        body = await client.get(SECRETS.path(reference.name, reference.namespace))
    except ApiError as error:
        if error.status == 403:
            raise Unusable(
                f"antrea-controller may not read the {where}: a Role has to let its ServiceAccount get it"
            ) from error
        if error.status == 404:
            raise Unusable(f"the {where} does not exist") from error
        raise
    data = msgspec.json.decode(body, type=_Secret).data or {}
    try:
        values = [base64.b64decode(data[key]).decode() for key in KEYS[wanted.auth_type]]
    except KeyError as error:
        raise Unusable(f"the {where} has no key {error.args[0]}, which {wanted.auth_type} needs") from None
    except (binascii.Error, UnicodeDecodeError):
        raise Unusable(f"the {where} holds something that is no text") from None
    if wanted.auth_type == "BasicAuthentication":
        return {"basicAuthentication": {"username": values[0], "password": values[1]}}
    return {"apiKey" if wanted.auth_type == "APIKey" else "bearerToken": values[0]}
