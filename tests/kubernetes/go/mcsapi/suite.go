//go:build binaries

// Package mcsapi imports the suite, so that go.mod and go.sum pin its dependencies.
package mcsapi

import _ "sigs.k8s.io/mcs-api/conformance"
