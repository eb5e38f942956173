"""Write the reference pages from the code: python -m manual.reference

Each generator is a module with a function ``pages() -> dict[str, str]``, which returns Markdown text by its
path in docs/reference.
"""
