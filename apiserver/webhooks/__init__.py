"""Support for `apiserver.admission` and `apiserver.conversion`: resource limits and review decoding."""
