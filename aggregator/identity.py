"""What the aggregator shows its exporters, and whom it trusts."""

from __future__ import annotations

import ssl
from dataclasses import dataclass

from apiserver.certificates import KeyPair, ServingTLS


@dataclass(frozen=True, repr=False)
class Identity:
    authority: bytes
    pair: KeyPair

    def mutual_tls(self) -> ssl.SSLContext:
        """Trusts this CA alone."""
        context = ServingTLS(self.pair).context
        context.load_verify_locations(cadata=self.authority.decode())
        context.verify_mode = ssl.CERT_REQUIRED
        return context
