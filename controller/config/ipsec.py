"""Section ``ipsecCSRSigner`` of antrea-controller.conf."""

from __future__ import annotations

import msgspec

from runtime.config import Section


class IPsecCSRSigner(Section):
    auto_approve: bool | None = True
    """Approve the agents' certificate requests. With `false`, you run `kubectl certificate approve` for each
    one, including renewals."""
    self_signed_ca: bool | None = msgspec.field(name="selfSignedCA", default=True)
    """Generate the CA. With `false`, you put an RSA or ECDSA root CA into the Secret `antrea-ipsec-ca`, as
    `tls.crt` and `tls.key`."""
