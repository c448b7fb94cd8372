"""Decides which of an account's streams a restore may load, without losing live messages.

The decision uses only the streams' states, so a restore can be repeated after an interruption.
"""

from collections.abc import Collection, Mapping
from datetime import datetime
from enum import Enum, auto

from quorumshift_guard.servers.nats.jetstream import list_origins, sort_origins_first
from quorumshift_guard.servers.nats.replies import Json


class Action(Enum):
    """``LOAD``: the stream is missing, or has no message that the snapshot lacks. ``OVERWRITE``:
    the operator chose to replace it. ``KEEP``: it continues the snapshot, because it survived or
    was restored. ``REFUSE``: it has other messages. ``OFFLINE``: it doesn't respond, so it may.
    ``POSTPONE``: its origin wasn't restored."""

    LOAD = auto()
    OVERWRITE = auto()
    KEEP = auto()
    REFUSE = auto()
    OFFLINE = auto()
    POSTPONE = auto()


def plan_restore(
    saved: Mapping[str, Json], live: Mapping[str, Json], overwrite: Collection[str]
) -> dict[str, Action]:
    """Return each saved stream's action, with origins before their mirrors and sources."""
    plan: dict[str, Action] = {}
    for name in sort_origins_first(saved):
        origins = {plan.get(origin, Action.KEEP) for origin in list_origins(saved[name]["config"])}
        state = live.get(name, {}).get("state")
        if origins & {Action.REFUSE, Action.OFFLINE, Action.POSTPONE}:
            plan[name] = Action.POSTPONE
        elif name not in live or (state and _has_nothing_else(state, saved[name]["state"])):
            plan[name] = Action.LOAD
        elif name in overwrite:
            plan[name] = Action.OVERWRITE
        elif not state:
            plan[name] = Action.OFFLINE
        elif _continues(state, saved[name], may_be_ahead=origins <= {Action.KEEP}):
            plan[name] = Action.KEEP
        else:
            plan[name] = Action.REFUSE
    return plan


def compute_last_sequence(saved: Json) -> int:
    """Return the sequence number that a stream has reached once it's completely restored."""
    return int(saved["state"]["last_seq"] + saved["updates"])


def build_loading_config(saved: Json) -> Json:
    """Return the configuration with which a stream's sources continue where they were.

    Since 2.15, a stream takes a restored origin for a new one, and copies all of its messages again
    unless ``opt_start_seq`` is set. Only these versions report a source's ``seq``.
    """
    config = saved["config"]

    def resume(source: Json) -> Json:
        same_origin = (one for one in saved["sources"] if one["name"] == source["name"])
        copied = min((one.get("seq", 0) for one in same_origin), default=0)
        if not copied or source.get("external") or source.get("consumer"):
            return source
        kept = {key: value for key, value in source.items() if key != "opt_start_time"}
        return {**kept, "opt_start_seq": copied + 1}

    if not config.get("sources") or config.get("sealed"):
        return dict(config)
    return {**config, "sources": [resume(source) for source in config["sources"]]}


def has_newer_message(live: Json, saved: Json) -> bool:
    """Compare two states of a stream."""
    return bool(live["last_seq"]) and not _predates(live["last_ts"], saved)


def _has_nothing_else(live: Json, saved: Json) -> bool:
    """Whether the stream has never had a message, or has only the start of the snapshot."""
    is_within = saved["first_seq"] <= live["first_seq"] and live["last_seq"] < saved["last_seq"]
    return not live["last_seq"] or (is_within and _predates(live["last_ts"], saved))


def _continues(live: Json, saved: Json, *, may_be_ahead: bool) -> bool:
    """A copy that is ahead of its restored origin would skip that stream's next messages."""
    last = compute_last_sequence(saved)
    if live["last_seq"] < last or (live["last_seq"] > last and not may_be_ahead):
        return False
    if not saved["state"]["messages"]:  # so the stream can't lack any
        return True
    return bool(live["messages"]) and _predates(live["first_ts"], saved["state"])


def _predates(time: str, saved: Json) -> bool:
    return datetime.fromisoformat(time) <= datetime.fromisoformat(saved["last_ts"])
