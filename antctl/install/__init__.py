"""Install, upgrade, inspect and remove antrea-py through the Kubernetes API, without kubectl.

existing objects, preflight, flags ─▶ settings ─▶ manifests ─▶ plan ─▶ apply ─▶ status ─▶ connectivity
"""
