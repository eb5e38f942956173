"""Keys reach OpenSSL without a disk where the system can do that."""

import base64
import os
import stat
import tempfile
from pathlib import Path

import yaml

from apiserver.issuing import create_authority
from client import kubeconfig
from runtime import memoryfile


def test_a_kubeconfigs_key_needs_no_temporary_directory(tmp_path, monkeypatch):
    pair = create_authority("someone")
    user = {
        "client-certificate-data": base64.b64encode(pair.certificate).decode(),
        "client-key-data": base64.b64encode(pair.key).decode(),
    }
    document = {
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": "https://127.0.0.1:1"}}],
        "users": [{"name": "a", "user": user}],
    }
    (tmp_path / "config").write_text(yaml.safe_dump(document))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    assert kubeconfig.load_simple(str(tmp_path / "config"), None, None).tls is not None


def test_elsewhere_the_file_is_private_and_goes_at_once(monkeypatch):
    monkeypatch.setattr("sys.platform", "darwin")
    with memoryfile.temporary_path(b"key") as name:
        assert Path(name).read_bytes() == b"key"
        assert stat.S_IMODE(os.stat(name).st_mode) == 0o600
    assert not os.path.exists(name)
