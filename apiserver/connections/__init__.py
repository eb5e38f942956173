"""Connection handling, from an accepted socket to a request: limits, TLS, HTTP/1.1 and error logging."""
