"""Keep policies enforced while Pods start, end and reuse addresses. See README.md."""
