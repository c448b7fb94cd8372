"""Determines which revision serves the users, and which one served before it.

The previous revision is not simply the previous number: that one may never have served, or may have
been rolled back.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.domain.arns import arn_suffix


@dataclass(frozen=True, slots=True)
class ForwardedGroup:
    """A target group that the production listener forwards to.

    ``group``: its name.
    ``weight``: its share of the traffic.
    ``healthy``: the addresses of its healthy targets.
    ``unchecked``: the addresses of the targets that have no health check result, because they're
    new or no listener uses the group.
    """

    group: str
    weight: int
    healthy: tuple[str, ...]
    unchecked: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Routing:
    """A listener or listener rule.

    ``actions``: its actions, as AWS describes them.
    ``groups``: its target groups and the service's, by ARN.
    """

    arn: str
    actions: tuple[Mapping[str, Any], ...]
    groups: Mapping[str, ForwardedGroup]


def merge_groups(routings: Sequence[Routing]) -> tuple[ForwardedGroup, ...]:
    """Return the target groups of all routes, as if each route received the same traffic."""
    totals = [sum(one.weight for one in routing.groups.values()) or 1 for routing in routings]
    merged: dict[str, ForwardedGroup] = {}
    for routing, total in zip(routings, totals, strict=True):
        scale = math.lcm(*totals) // total
        for arn, group in routing.groups.items():
            earlier = merged[arn].weight if arn in merged else 0
            merged[arn] = replace(group, weight=earlier + group.weight * scale)
    return tuple(merged.values())


@dataclass(frozen=True, slots=True)
class Serving:
    """Which revision serves. ``sentence``: in words. ``revision``: ``family:number`` if one
    revision serves all traffic, otherwise empty."""

    sentence: str
    revision: str = ""


def who_serves(led: tuple[ForwardedGroup, ...], revisions: Mapping[str, str]) -> Serving:
    """Determine which revision serves. ``revisions``: the address of each task → the ARN of its
    revision. Groups with weight 0 do not count."""
    used = [one for one in led if one.weight > 0]
    if not used:
        return Serving(
            "no traffic is being served: the production listener does not forward to any target "
            "group"
        )
    empty = [one.group for one in used if not one.healthy]
    if empty:
        whole = len(empty) == len(used)
        share = 100 * sum(one.weight for one in used if not one.healthy)
        share //= sum(one.weight for one in used)
        who = "no traffic is being served" if whole else f"{share}% of traffic is not being served"
        return Serving(
            f"{who}: the production listener forwards to {' and '.join(empty)}, which has no "
            "healthy targets"
        )
    counts: dict[str, int] = {}
    for one in used:
        for address in one.healthy:
            name = arn_suffix(revisions.get(address, "")) or "a target outside this service"
            counts[name] = counts.get(name, 0) + 1
    if len(counts) == 1:
        ((name, count),) = counts.items()
        known = name if ":" in name else ""
        return Serving(f"{name} is serving all traffic ({_targets(count)})", known)
    shares = " and ".join(f"{name} ({_targets(count)})" for name, count in sorted(counts.items()))
    return Serving(f"traffic is split between {shares}")


def _targets(count: int) -> str:
    return f"{count} healthy target{'' if count == 1 else 's'}"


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
    """Return the digest that an earlier revision last ran; empty if it is unknown."""
    for one in deployed:
        if one.revision == target:  # it was replaced outside quorumshift
            break
        if one.over == target:
            return one.was
    return ""


def before_tag_moved(serving: int, deployed: Iterable[Deployed], digest: str) -> Deployed | None:
    """Find the deployment that changed the live revision's image to ``digest``. It counts as
    irreversible if a later deployment is."""
    irreversible = False
    for one in deployed:
        if (one.revision, one.over) != (serving, serving):
            break
        irreversible |= one.irreversible
        if digest and one.was not in ("", digest):
            return replace(one, irreversible=irreversible)
    return None


def overstepped(target: int, deployed: Iterable[Deployed]) -> int | None:
    """Find the revision whose irreversible deployment lies between ``target`` and now, if any.

    ``deployed``: newest first. A revision that has served since then can read the data, and so can
    one that was registered later.
    """
    for one in deployed:
        if one.revision == target:
            return None
        if one.irreversible:
            return one.revision if target < one.revision or target == one.over else None
    return None
