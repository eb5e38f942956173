"""Write YAML for Kubernetes' parser, quoting strings such as 1e5, 0o17 and y that PyYAML leaves bare."""

from __future__ import annotations

from typing import Any

import yaml

from runtime.yamltext import YAMLError, meaning

_Base: Any = getattr(yaml, "CSafeDumper", yaml.SafeDumper)


class _Dumper(_Base):  # type: ignore[misc]
    def ignore_aliases(self, data: Any) -> bool:
        """Never emit aliases, like Kubernetes, so that outputs can be concatenated."""
        return True


def _text(dumper: Any, value: str) -> Any:
    try:
        bare = isinstance(meaning(value), str) and value[:1] != "\u00a0"
    except YAMLError:
        bare = False
    return dumper.represent_scalar("tag:yaml.org,2002:str", value, style=None if bare else "'")


_Dumper.add_representer(str, _text)


def dump(*documents: Any, sort_keys: bool = False) -> str:
    """Serialize the documents as one YAML stream."""
    text: str = yaml.dump_all(documents, Dumper=_Dumper, sort_keys=sort_keys, allow_unicode=True)
    return text
