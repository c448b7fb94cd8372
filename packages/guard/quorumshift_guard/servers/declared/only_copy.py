"""Finds the OpenSearch and Elasticsearch check that can't fail, and writes its replacement.

The presets of 0.4.0 to 0.6.0 looked for a shard's only copy with ``indices.*.shards.*[]``. Python's
jmespath returns null for that (jmespath/jmespath.py#182), which the check treated as "no shards".
Users have their own copies of a preset, so upgrading quorumshift doesn't fix the check.
"""

import json
import re
from pathlib import Path

from quorumshift_guard.servers.declared.config import CHECK_KEYS, Declaration

BROKEN_EXPRESSION = "indices.*.shards.*[]"
_PRESET = Path(__file__).with_name("presets") / "opensearch.toml"
_FIXED_CHECK = re.compile(r'"""/_cluster/state/routing_table.*?"""', re.DOTALL)


def find_broken_keys(declaration: Declaration) -> list[str]:
    """Return the keys that contain the broken check."""
    return [key for key in CHECK_KEYS if _is_broken(getattr(declaration, key))]


def rewrite_key(declaration: Declaration, key: str) -> list[str]:
    """Return the key as lines of TOML, with the current preset's check in place of the broken one.
    The key's other checks stay as the user wrote them."""
    for_spare, for_drained = _FIXED_CHECK.findall(_PRESET.read_text(encoding="utf-8"))
    fixed = for_drained if key == "drained" else for_spare
    lines = [f"{key} = ["]
    for check in getattr(declaration, key).splitlines():
        value = fixed if _is_broken(check) else json.dumps(check, ensure_ascii=False)
        lines += f"    {value},".splitlines()
    return [*lines, "]"]


def _is_broken(check: str) -> bool:
    return BROKEN_EXPRESSION in "".join(check.split())
