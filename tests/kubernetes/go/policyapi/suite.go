//go:build binaries

// Package policyapi names what the suite is made of, so that go.mod and go.sum pin all of it.
package policyapi

import (
	_ "sigs.k8s.io/controller-runtime/pkg/client/config"
	_ "sigs.k8s.io/network-policy-api/conformance"
	_ "sigs.k8s.io/network-policy-api/conformance/tests"
)
