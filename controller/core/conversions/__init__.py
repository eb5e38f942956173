"""Conversion webhooks for custom resources served as both v1alpha2 and v1beta1.

kube-apiserver stores v1beta1. Any update through v1alpha2, even of a label, converts in both directions, so
round trips must be lossless.
"""
