apiVersion: v2
name: antrea-multicluster
description: Connects clusters that run antrea-py into a ClusterSet
type: application
version: 0.2.0 # `make generate` copies it from runtime/version.py
appVersion: latest
kubeVersion: ">= 1.23.0-0"
keywords: [networking, multicluster]
