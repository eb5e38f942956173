"""IPFIX (RFC 7011) with Antrea's information elements. No I/O."""
