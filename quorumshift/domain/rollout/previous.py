"""Finds the previous revision: the one that served before the live one.

It is not simply the number before: that revision may never have served, or was rolled back.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace


@dataclass(frozen=True, slots=True)
class Deployed:
    """A deployment that succeeded.

    ``revision``: the number that it deployed.
    ``over``: the number that served before, if it is known.
    ``irreversible``: the revision that served before cannot read what is stored since.
    ``was``: the digest that served before, if that revision names its image by a tag.
    """

    revision: int
    over: int | None = None
    irreversible: bool = False
    was: str = ""


def previous(serving: int, deployed: Iterable[Deployed], digest: str = "") -> int | None:
    """The number of the previous revision, or ``None`` if it is not known. ``deployed``: newest
    first. ``digest``: what serves, if the live revision names a tag.

    The live revision may have been deployed many times in a row. The answer is what it replaced the
    first time, or the live revision itself if its tag named another image in one of them.
    """
    for one in deployed:
        if one.revision != serving:
            return one.revision
        if one.over not in (None, serving):
            return one.over
        if digest and one.was not in ("", digest):
            return serving
    return None


def served(target: int, deployed: Iterable[Deployed]) -> str:
    """The digest that a revision which does not serve now ran last; empty: it is not known."""
    for one in deployed:
        if one.revision == target:  # something else than we replaced it
            break
        if one.over == target:
            return one.was
    return ""


def before_tag_moved(serving: int, deployed: Iterable[Deployed], digest: str) -> Deployed | None:
    """The deployment with which the live revision got ``digest`` in place of another one. It is
    irreversible if a later one is."""
    irreversible = False
    for one in deployed:
        if (one.revision, one.over) != (serving, serving):
            break
        irreversible |= one.irreversible
        if digest and one.was not in ("", digest):
            return replace(one, irreversible=irreversible)
    return None


def overstepped(target: int, deployed: Iterable[Deployed]) -> int | None:
    """The revision whose irreversible deployment lies between ``target`` and now; ``None``: there
    is none. ``deployed``: newest first.

    A revision that has served since can read the data, and so can one that was registered later.
    """
    for one in deployed:
        if one.revision == target:
            return None
        if one.irreversible:
            return one.revision if target < one.revision or target == one.over else None
    return None
