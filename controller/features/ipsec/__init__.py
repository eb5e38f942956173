"""Issue the certificates with which Nodes authenticate each other for IPsec.

An agent creates a CertificateSigningRequest, ``requests`` validates it, and ``authority`` signs it.
"""
