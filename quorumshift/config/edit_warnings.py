"""Says what a configuration edit deletes or silences.

These edits don't affect the running tasks, so a stack update applies them without a check.
"""

from collections.abc import Callable, Mapping
from typing import Any

from quorumshift.domain.text import and_list, format_count

Warn = Callable[[Any, Any], str]
"""Takes a key's old and new stored values, which differ. Returns a warning or an empty string."""


def _if_replaced(warning: str) -> Warn:
    return lambda old, _: warning if old else ""


def _if_turned_off(warning: str) -> Warn:
    return lambda old, new: warning if old and not new else ""


def _if_entries_removed(warning: str) -> Warn:
    def warn(old: Any, new: Any) -> str:
        removed = [entry for entry in old if entry not in new]
        return warning.format(and_list(removed)) if removed else ""

    return warn


def _warn_of_retention(old: int, new: int) -> str:
    if new == 0:
        return "no more snapshots are saved, and the existing ones still expire"
    if new < old:
        return f"permanently deletes the snapshots that are older than {format_count(new, 'day')}"
    return ""


def _warn_of_schedule(_: bool | None, new: bool | None) -> str:
    # The key is on unless it's false.
    return "scheduled snapshots stop, and even the latest one expires" if new is False else ""


def _warn_of_email(old: str, new: str) -> str:
    confirmation = f", and {new} gets none until its subscription is confirmed" if new else ""
    return f"{old} gets no more notifications{confirmation}" if old else ""


def _warn_of_topic(old: str | None, _: str | None) -> str:
    if old:
        return f"the subscribers of {old} get no more notifications"
    return "deletes the guard's own topic, with all of its subscriptions"


def _warn_of_checks(old: Any, new: Any) -> str:
    old_names, new_names = ([check["name"] for check in checks] for checks in (old, new))
    return _if_entries_removed("deployments no longer run {}")(old_names, new_names)


def _warn_of_gateways(old: int, new: int) -> str:
    may_be_fewer = old == 0 or new < old  # the meaning of 0 depends on the environment
    return "any NAT gateway that this removes loses its public address" if may_be_fewer else ""


_DISCONNECTED = "clients in {} can no longer connect, unless another rule admits them"
_WARNINGS: Mapping[str, Warn] = {
    "service.clients": _if_entries_removed(_DISCONNECTED),
    "adopt.vpc_ranges": _if_entries_removed(_DISCONNECTED),
    "service.policies": _if_entries_removed("the running tasks lose any removed permission"),
    "raft.snapshot_days": _warn_of_retention,
    "raft.snapshot_daily": _warn_of_schedule,
    "notifications.email": _warn_of_email,
    "notifications.slack_secret": _if_replaced("the old webhook gets no more notifications"),
    "notifications.topic": _warn_of_topic,
    "notifications.alarms": _if_turned_off("the alarms no longer notify anyone"),
    "alarms.own": _if_entries_removed("{} can no longer stop a deployment"),
    "checks": _warn_of_checks,
    "cluster.services": _if_entries_removed("the guard no longer protects {}"),
    "deployment.approve": _if_entries_removed("deployments no longer wait for approval at {}"),
    "deployment.freeze": _if_entries_removed("deployments are no longer refused during {}"),
    "deployment.irreversible": _if_turned_off("a rollback may start the old version on new data"),
    "deployment.observe_only": lambda _, new: "the guard stops protecting the nodes" if new else "",
    "deployment.replace_due_nodes": _if_turned_off("AWS may stop voters before they're replaced"),
    "deployment.roll_back_others": _if_turned_off("other tools' bad versions are only held"),
    "schedule.enabled": _if_turned_off("deletes the schedule that tests deployments"),
    "scaling.enabled": _if_turned_off("deletes the auto scaling policies"),
    "build.repository": _if_turned_off("deletes the CodeBuild project and its logs"),
    "github.repository": _if_replaced("the old repository's workflows can no longer deploy"),
    "environment.nat_gateways": _warn_of_gateways,
}


def warn_of_edit(key: str, old: Any, new: Any) -> str:
    """Return a warning about changing this key from ``old`` to ``new``, or an empty string."""
    return _WARNINGS[key](old, new) if key in _WARNINGS else ""
