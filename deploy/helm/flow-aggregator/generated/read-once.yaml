# Written by `make generate`; do not edit.
- {"key": "mode"}
- {"key": "flowAggregatorAddress"}
- {"key": "apiServer"}
- {"key": "flowStore"}
- {"key": "listen"}
- {"key": "clientConnection"}
- {"key": "runDir"}
- {"key": "certificateDir"}
