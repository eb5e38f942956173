"""The serving certificate and its CA bundle.

- serving: obtains and renews the certificate, and switches to a new one once clients trust it
- rotation: the rotation states
- secret: stores a self-signed certificate for restarts and other replicas
- files: reads a certificate supplied by an administrator
- publication: publishes the CA bundle to API servers, webhooks and agents
"""
