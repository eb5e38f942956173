"""Parse ``SRC DST:PORT``, resolve both ends, and ask the controller to review the connection."""
