"""Section ``ipsecCSRSigner`` of antrea-controller.conf."""

from __future__ import annotations

import msgspec

from runtime.config import Section


class IPsecCSRSigner(Section):
    auto_approve: bool | None = True
    self_signed_ca: bool | None = msgspec.field(name="selfSignedCA", default=True)
