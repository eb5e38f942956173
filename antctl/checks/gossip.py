"""Check the agents' gossip, which Egress and ServiceExternalIP need for failover."""

from __future__ import annotations

from antctl.api.lookup import fetch
from antctl.api.session import Session
from antctl.errors import CommandError

SECRET, CONFIGURATION = "antrea-memberlist-keys", "antrea-config"
OPTIONS = ("gossipVerifyIncoming", "gossipVerifyOutgoing")


def check(session: Session, namespace: str) -> str:
    """Return a warning about weak gossip settings, if any. Raises CommandError if there is no key."""
    path = f"/api/v1/namespaces/{namespace}"
    secret = fetch(session, f"{path}/secrets/{SECRET}", "the key of the gossip between agents cannot be read")
    if not (secret.get("data") or {}).get("keys"):
        raise CommandError(f"the Secret {SECRET} has no keys: delete it, and antrea-controller makes it anew")
    try:
        config = fetch(session, f"{path}/configmaps/{CONFIGURATION}", "the configuration cannot be read")
    except CommandError as error:
        return str(error)
    from runtime import yamltext

    text = (config.get("data") or {}).get("antrea-agent.conf", "")
    options = (yamltext.single(text) or {}).get("memberlist") or {}
    off = [name for name in OPTIONS if options.get(name) is False]
    return f"{' and '.join(off)} should be on, but for a migration" if off else ""
