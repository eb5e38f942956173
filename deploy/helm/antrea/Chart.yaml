apiVersion: v2
name: antrea
description: Pod network and network policies for Kubernetes on Open vSwitch (antrea-py)
type: application
version: 0.3.0 # `make generate` derives it from runtime/version.py
appVersion: latest # the default image tag; tools/release replaces it with the version
kubeVersion: ">= 1.23.0-0"
keywords: [cni, network-policy, openvswitch]
