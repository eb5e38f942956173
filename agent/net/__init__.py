"""Network value types, constants and packet codecs. This layer does no I/O."""
