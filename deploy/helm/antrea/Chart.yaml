apiVersion: v2
name: antrea
description: Pod network and network policies for Kubernetes on Open vSwitch (antrea-py)
type: application
version: 0.2.0 # `make generate` copies it from runtime/version.py
appVersion: latest
kubeVersion: ">= 1.23.0-0"
keywords: [cni, network-policy, openvswitch]
