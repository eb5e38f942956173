"""The IPsec pre-shared key."""

from __future__ import annotations

import hashlib
import os
import re

from runtime import log
from runtime.errors import ConfigurationError

logger = log.get(__name__)

VARIABLE = "ANTREA_IPSEC_PSK"
_QUOTABLE = re.compile(r"[ !#-~]{1,1024}")


def pre_shared_key() -> str:
    """Return the pre-shared key from the environment. Raises ConfigurationError if there is none.

    ovs-monitor-ipsec quotes the key without escaping, so every Node replaces an unsafe key with its digest.
    """
    key = os.environ.get(VARIABLE, "")
    if not key.strip():
        raise ConfigurationError(
            f"IPsec has no pre-shared key: {VARIABLE} is {'empty' if VARIABLE in os.environ else 'not set'}. "
            "Put one into the field psk of the Secret antrea-ipsec, or write ipsec.authenticationMode: cert."
        )
    if key == "changeme":
        logger.warning("IPsec's pre-shared key is a published example: change the Secret antrea-ipsec")
    return key if _QUOTABLE.fullmatch(key) else hashlib.sha256(os.fsencode(key)).hexdigest()
