"""Certificates with which nodes prove to one another who they are, for IPsec.

agent ─▶ CertificateSigningRequest ─▶ requests: is it that node's agent? ─▶ authority: signed ─▶ agent
"""
