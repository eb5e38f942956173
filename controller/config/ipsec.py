"""Section ``ipsecCSRSigner`` of antrea-controller.conf. Omitted keys default to true."""

from __future__ import annotations

import msgspec

from runtime.config import Section


class IPsecCSRSigner(Section):
    auto_approve: bool | None = None
    self_signed_ca: bool | None = msgspec.field(name="selfSignedCA", default=None)
