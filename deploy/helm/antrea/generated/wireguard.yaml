# Written by `make generate`; do not edit.
- {"target": "DaemonSet/kube-system/antrea-agent", "operations": [{"op": "add", "list": "containers", "index": "0", "field": "env", "items": [{"name": "ANTREA_REQUIRE_ENCRYPTION", "value": "wireGuard"}]}]}
