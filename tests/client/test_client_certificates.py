"""A kubeconfig's client certificate that cannot be used is refused with the reason."""

import base64
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from cryptography.hazmat.primitives import serialization

from apiserver.issuing import create_authority
from client import kubeconfig
from runtime.errors import ConfigurationError

PAIR = create_authority("someone")
CERTIFICATE = {"client-certificate-data": base64.b64encode(PAIR.certificate).decode()}


def config_of(user):
    return {
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": "https://127.0.0.1:1"}}],
        "users": [{"name": "a", "user": CERTIFICATE | user}],
    }


@pytest.mark.parametrize(
    "user,reason",
    [
        ({}, "a client certificate without its key: add client-key"),
        ({"client-key-data": "LS0tLS1CRUdJTi…"}, "The client-key of the kubeconfig config cannot be read"),
    ],
)
def test_a_key_that_is_missing_or_cut_short_is_named(user, reason):
    with pytest.raises(ConfigurationError, match=reason):
        kubeconfig.from_document(config_of(user), "config")


def test_a_user_with_a_token_does_without_the_key():
    assert kubeconfig.from_document(config_of({"token": "t"}), "config").tls is not None


def test_an_encrypted_key_is_named_where_nobody_can_be_asked(tmp_path):
    key = serialization.load_pem_private_key(PAIR.key, None).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(b"passphrase"),
    )
    path = tmp_path / "config"
    path.write_text(yaml.safe_dump(config_of({"client-key-data": base64.b64encode(key).decode()})))
    ended = subprocess.run(
        [Path(sys.executable).with_name("antctl"), "--kubeconfig", path, "get", "networkpolicy"],
        stdin=subprocess.DEVNULL,
        start_new_session=True,  # without a terminal
        capture_output=True,
        text=True,
        check=False,
    )
    assert ended.returncode == 1
    assert f"The client key of the kubeconfig {path} is encrypted" in ended.stderr
    assert "Traceback" not in ended.stderr
