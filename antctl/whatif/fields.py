"""An alias of `computation.whatif.validation.unknown_fields`."""

from computation.whatif.validation import unknown_fields as strangers

__all__ = ["strangers"]
