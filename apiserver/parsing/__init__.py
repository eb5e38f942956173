"""Request parsing: query options, content negotiation, body limits, decoding and schema validation."""
