"""Keeps an execution's data small: Step Functions ends one whose data exceed 256 KiB.

Four states leave a cache in their result, and no state can change another's. So each cache leaves
out those large parts of the record that the one before it has. And in a large cluster, a version
names another service that has the same images.

A command of 0.4.0 rolls back with the last ``cache`` while the table is down. So one that lacks
parts has another key, unless its deployment has finished.
"""

from __future__ import annotations

import functools
from collections.abc import Mapping
from dataclasses import replace
from itertools import takewhile
from typing import Any

from quorumshift.domain.serialization import from_json, get_mapping, to_json
from quorumshift.guard.model.cache import Cache
from quorumshift.guard.model.poll_state import WAIT, PollState

Json = Mapping[str, Any]
_PLACES = (("deployment",), ("observation",), ("stop",), ("rollback", "poll"))
"""The results that have a cache, in the order of their states."""
_LARGE = ("versions", "tried", "targets")
_VERSIONS = ("versions", "tried", "withdrawn")
_WHOLE, _CHANGES = "cache", "cacheChanges"
_AS_BEFORE = "asBefore"
_IMAGES_OF = "imagesOf"
_FEW_SERVICES = 9


def last_cache(data: Json) -> Cache | None:
    """Return the newest cache in an execution's data."""
    cache = _unpack_until(data, "")
    return from_json(Cache, cache) if cache else None


def pack(cache: Cache, data: Json, result: str) -> dict[str, Any]:
    """Return the key and the value with which the state of this ``result`` stores a cache."""
    packed: dict[str, Any] = to_json(cache)
    record = packed["record"]
    before = get_mapping(_unpack_until(data, result), "record")
    packed[_AS_BEFORE] = [key for key in _LARGE if record[key] == before.get(key)]
    for key in packed[_AS_BEFORE]:
        del record[key]
    for key in _VERSIONS:
        if len(record.get(key, ())) > _FEW_SERVICES:
            record[key] = _share_images(record[key])
    return {_CHANGES if packed[_AS_BEFORE] and not cache.record.is_finished else _WHOLE: packed}


def pack_poll(poll: PollState, data: Json, result: str) -> dict[str, Any]:
    """Return a poll as that state stores it. The last one drops what only a next one would need."""
    cache = poll.cache
    if poll.assessment != WAIT:
        poll = replace(
            poll, memory=replace(poll.memory, targets={}, voters=(), voted={}, inherited=())
        )
        cache = cache and replace(cache, tasks={}, counts={})
    return {**to_json(replace(poll, cache=None)), **(pack(cache, data, result) if cache else {})}


def _unpack_until(data: Json, result: str) -> Json:
    """Return the whole of the last cache before this result; empty: there is none."""
    whole: Json = {}
    for place in takewhile(lambda place: place[0] != result, _PLACES):
        stored = functools.reduce(get_mapping, place, data)
        if packed := get_mapping(stored, _CHANGES) or get_mapping(stored, _WHOLE):
            record = dict(packed["record"])
            record |= {key: _restore_images(record[key]) for key in _VERSIONS if key in record}
            record |= {key: whole["record"][key] for key in packed.get(_AS_BEFORE, ())}
            whole = {**packed, "record": record}
    return whole


def _share_images(versions: Json) -> Json:
    """Replace each list of images that an earlier service has by that service's name."""
    owners: dict[str, str] = {}
    shared = {}
    for service, version in versions.items():
        owner = owners.setdefault(str(version["images"]), service)
        shared[service] = dict(version)
        if owner != service:
            del shared[service]["images"]
            shared[service][_IMAGES_OF] = owner
    return shared


def _restore_images(versions: Json) -> Json:
    """Undo :func:`_share_images`."""
    restored = {service: dict(version) for service, version in versions.items()}
    for version in restored.values():
        if owner := version.pop(_IMAGES_OF, ""):
            version["images"] = versions[owner]["images"]
    return restored
