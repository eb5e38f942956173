apiVersion: v2
name: flow-aggregator
description: Collects, stores and exports the flow records of antrea-py
type: application
version: 0.2.0 # `make generate` copies it from runtime/version.py
appVersion: latest
kubeVersion: ">= 1.23.0-0"
keywords: [ipfix, observability]
