apiVersion: v2
name: antrea-multicluster
description: Connects clusters that run antrea-py into a ClusterSet
type: application
version: 0.3.0 # `make generate` derives it from runtime/version.py
appVersion: latest # the default image tag; tools/release replaces it with the version
kubeVersion: ">= 1.23.0-0"
keywords: [networking, multicluster]
