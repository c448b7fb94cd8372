"""Finds the commands in the on-call pages that change something, which we call recipes."""

import re
from collections.abc import Iterator

from tests.docs.blocks import ROOT

ON_CALL_PAGES = (
    "docs/guard/runbook.md",
    "docs/guides/operations.md",
    "docs/blue-green/runbook.md",
    "docs/guides/recovery.md",
    "docs/reference/troubleshooting.md",
)
_FENCED = re.compile(r"^ *```(\w*)\n(.*?)^ *```", re.S | re.M)
_INLINE_PROGRAMS = ("quorumshift ", "aws ", "etcdctl ", "etcdutl ", "curl ")
_READ_ONLY = re.compile(
    r"(quorumshift (doctor|history|list|logs|plan|report|snapshot|status|verify|watch)"
    r"|aws \S+ (describe|get|list)-|etcdctl (.* snapshot save|member list)"
    r"|etcdutl snapshot status)[^\n;&|]*"
)


def extract_recipes(page: str) -> set[str]:
    """Return the recipes in a page's text. Any command that isn't known to be read-only counts."""
    inline = re.findall(r"`([^`]+)`", _FENCED.sub("", page))
    commands = {" ".join(code.split()) for code in inline if code.startswith(_INLINE_PROGRAMS)}
    for language, text in _FENCED.findall(page):
        if language == "console":
            commands.update(re.findall(r"^ *\$ (.*)", text, re.M))
        elif language == "sh":
            commands.update(_split_scripts(text))
    return {recipe for recipe in commands if not _READ_ONLY.fullmatch(recipe)}


def _split_scripts(block: str) -> Iterator[str]:
    """Split a block into alternatives. Each starts at a comment line or a quorumshift command."""
    for part in re.split(r"^ *#.*\n|^(?= *quorumshift )", block, flags=re.M):
        if script := re.sub(r"  # .*", "", part).strip():
            yield script


RECIPES = frozenset(
    recipe for page in ON_CALL_PAGES for recipe in extract_recipes((ROOT / page).read_text("utf-8"))
)


def find_recipes(pattern: str) -> list[str]:
    """Return the recipes that match a regular expression in full. There must be at least one."""
    matches = sorted(recipe for recipe in RECIPES if re.fullmatch(pattern, recipe))
    assert matches, f"no recipe in the on-call pages matches {pattern!r}"
    return matches
