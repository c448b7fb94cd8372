"""Determines which revision is serving traffic, and which revision served before it.

The previous revision isn't simply the previous number, which may never have served or may have been
rolled back. It's found in ``history``, the successful deployments, newest first.
"""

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
    """Sum each target group's weight over all routes, as if every route received equal traffic. The
    routes are first scaled to a common total, which keeps the weights whole numbers."""
    totals = [sum(group.weight for group in routing.groups.values()) or 1 for routing in routings]
    merged: dict[str, ForwardedGroup] = {}
    for routing, total in zip(routings, totals, strict=True):
        scale = math.lcm(*totals) // total
        for arn, group in routing.groups.items():
            weight_so_far = merged[arn].weight if arn in merged else 0
            merged[arn] = replace(group, weight=weight_so_far + group.weight * scale)
    return tuple(merged.values())


@dataclass(frozen=True, slots=True)
class Serving:
    """Which revision serves. ``sentence``: in words. ``revision``: ``family:number`` if one
    revision serves all traffic, otherwise empty."""

    sentence: str
    revision: str = ""


def summarize_serving(groups: tuple[ForwardedGroup, ...], revisions: Mapping[str, str]) -> Serving:
    """Determine which revision the listener's target groups send traffic to, ignoring groups with
    weight 0. ``revisions`` maps each task's address to its revision's ARN."""
    used = [group for group in groups if group.weight > 0]
    if not used:
        return Serving(
            "no traffic is being served: the production listener does not forward to any target "
            "group"
        )
    empty = [group.group for group in used if not group.healthy]
    if empty:
        all_empty = len(empty) == len(used)
        share = 100 * sum(group.weight for group in used if not group.healthy)
        share //= sum(group.weight for group in used)
        impact = (
            "no traffic is being served"
            if all_empty
            else f"{share}% of traffic is not being served"
        )
        return Serving(
            f"{impact}: the production listener forwards to {' and '.join(empty)}, which has no "
            "healthy targets"
        )
    counts: dict[str, int] = {}
    for group in used:
        for address in group.healthy:
            name = arn_suffix(revisions.get(address, "")) or "a target outside this service"
            counts[name] = counts.get(name, 0) + 1
    if len(counts) == 1:
        ((name, count),) = counts.items()
        revision = name if ":" in name else ""  # only ``family:number`` has a colon
        return Serving(f"{name} is serving all traffic ({_format_target_count(count)})", revision)
    shares = " and ".join(
        f"{name} ({_format_target_count(count)})" for name, count in sorted(counts.items())
    )
    return Serving(f"traffic is split between {shares}")


def _format_target_count(count: int) -> str:
    return f"{count} healthy target{'' if count == 1 else 's'}"


@dataclass(frozen=True, slots=True)
class SuccessfulDeployment:
    """An entry in the deployment history.

    ``revision``: the number of the revision that was deployed.
    ``previous_revision``: the number of the revision that served before, if it's known.
    ``irreversible``: the previous revision can't read the data that has been stored since.
    ``previous_digest``: the digest that served before, if that revision names its image by a tag.
    """

    revision: int
    previous_revision: int | None = None
    irreversible: bool = False
    previous_digest: str = ""


def find_previous_revision(
    serving: int, history: Iterable[SuccessfulDeployment], digest: str = ""
) -> int | None:
    """Return the number of the revision that served before ``serving``, or ``None`` if unknown.

    Redeployments of the serving revision are skipped. But if one of them changed the image because
    the revision's tag had moved, the result is ``serving`` itself. ``digest`` is the running
    image's digest, if the revision uses a tag.
    """
    for deployment in history:
        # The history doesn't record what ``serving`` replaced, so use the next older entry.
        if deployment.revision != serving:
            return deployment.revision
        if deployment.previous_revision not in (None, serving):
            return deployment.previous_revision
        if digest and deployment.previous_digest not in ("", digest):
            return serving
    return None


def find_served_digest(target: int, history: Iterable[SuccessfulDeployment]) -> str:
    """Return the digest that revision ``target`` was running when it was last replaced, or an empty
    string if that's unknown."""
    for deployment in history:
        if deployment.revision == target:  # it was replaced outside quorumshift
            break
        if deployment.previous_revision == target:
            return deployment.previous_digest
    return ""


def find_image_change(
    serving: int, history: Iterable[SuccessfulDeployment], digest: str
) -> SuccessfulDeployment | None:
    """Find the redeployment of revision ``serving`` that changed its image to ``digest``, because
    the tag had moved. The result is marked irreversible if any later redeployment was."""
    irreversible = False
    for deployment in history:
        if (deployment.revision, deployment.previous_revision) != (serving, serving):
            break
        irreversible |= deployment.irreversible
        if digest and deployment.previous_digest not in ("", digest):
            return replace(deployment, irreversible=irreversible)
    return None


def find_irreversible_since(target: int, history: Iterable[SuccessfulDeployment]) -> int | None:
    """Return the revision whose irreversible deployment rules out a return to ``target``, if any.

    ``target`` can read the new data if it has served since that deployment. So can a revision that
    was registered later, unless it's the one that the deployment replaced.
    """
    for deployment in history:
        if deployment.revision == target:
            return None
        if deployment.irreversible:
            return (
                deployment.revision
                if target < deployment.revision or target == deployment.previous_revision
                else None
            )
    return None
