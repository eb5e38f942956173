"""The aggregator's TLS certificate, and the CA that it trusts."""

from __future__ import annotations

import ssl
from dataclasses import dataclass

from apiserver.certificates import KeyPair, ServingTLS


@dataclass(frozen=True, repr=False)
class Identity:
    authority: bytes
    pair: KeyPair

    def mutual_tls(self) -> ssl.SSLContext:
        """Return a server context that requires a client certificate from this CA."""
        context = ServingTLS(self.pair).context
        context.load_verify_locations(cadata=self.authority.decode())
        context.verify_mode = ssl.CERT_REQUIRED
        return context
