"""``antctl flows``: asking the aggregator's store, flows in words, and policies that allow what was seen."""
