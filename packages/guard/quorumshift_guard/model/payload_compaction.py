"""Keeps an execution's data small, because Step Functions fails an execution at 256 KiB.

A *cache* is the execution's copy of its deployment record and task lists.

Four states store a cache in their results, and no state can change another's result. So each cache
omits the large fields of the deployment record that are unchanged from the previous cache. In a
large cluster, a service's version also refers to another service that has the same images.
"""

import functools
from collections.abc import Mapping
from dataclasses import replace
from itertools import takewhile
from typing import Any

from quorumshift.domain.serialization import from_json, get_mapping, to_json
from quorumshift_guard.model.cache import Cache
from quorumshift_guard.model.poll_state import WAIT, PollState

Json = Mapping[str, Any]
_RESULT_PATHS = (("deployment",), ("observation",), ("stop",), ("rollback", "poll"))
"""The paths of the results that contain a cache, in the order in which their states run."""
_LARGE_RECORD_KEYS = ("versions", "tried", "targets")
_VERSION_KEYS = ("versions", "tried", "withdrawn")
"""The record's JSON keys that map each service to a version: its good, new and cancelled one."""
_CACHE_KEY = "cache"
_EARLIER_CACHE_KEY = "cacheChanges"
"""Executions up to 0.10.0 stored a cache under this key if it omitted any fields."""
_OMITTED_KEYS = "asBefore"
_IMAGES_OF = "imagesOf"
_MAX_SERVICES_WITHOUT_SHARING = 9


def unpack_last_cache(data: Json) -> Cache | None:
    """Return the newest cache in an execution's data."""
    cache = _unpack_cache_before(data, result_key="")
    return from_json(Cache, cache) if cache else None


def pack_cache(cache: Cache, data: Json, result_key: str) -> dict[str, Any]:
    """Compact a cache into a one-entry mapping, for the state result at ``data[result_key]``."""
    packed: dict[str, Any] = to_json(cache)
    record = packed["record"]
    previous_record = get_mapping(_unpack_cache_before(data, result_key), "record")
    packed[_OMITTED_KEYS] = [
        key for key in _LARGE_RECORD_KEYS if record[key] == previous_record.get(key)
    ]
    for key in packed[_OMITTED_KEYS]:
        del record[key]
    for key in _VERSION_KEYS:
        if len(record.get(key, ())) > _MAX_SERVICES_WITHOUT_SHARING:
            record[key] = _share_images(record[key])
    return {_CACHE_KEY: packed}


def pack_poll(poll: PollState, data: Json, result_key: str) -> dict[str, Any]:
    """Serialize a poll, with its cache compacted, for the state result at ``data[result_key]``. The
    final poll drops the fields that only another poll would need."""
    cache = poll.cache
    if poll.assessment != WAIT:  # this is the final poll
        poll = replace(
            poll, history=replace(poll.history, targets={}, voters=(), voted={}, inherited=())
        )
        if cache:
            cache = replace(cache, tasks={}, counts={})
    return {
        **to_json(replace(poll, cache=None)),
        **(pack_cache(cache, data, result_key) if cache else {}),
    }


def _unpack_cache_before(data: Json, result_key: str) -> Json:
    """Rebuild the last cache that precedes ``result_key``, filling in its omitted fields from the
    earlier caches. An empty key selects the last cache of all. Return ``{}`` if there is none."""
    cache: Json = {}
    for path in takewhile(lambda path: path[0] != result_key, _RESULT_PATHS):
        state_result = functools.reduce(get_mapping, path, data)
        earlier = get_mapping(state_result, _EARLIER_CACHE_KEY)
        if packed := earlier or get_mapping(state_result, _CACHE_KEY):
            record = dict(packed["record"])
            record |= {key: _expand_images(record[key]) for key in _VERSION_KEYS if key in record}
            record |= {key: cache["record"][key] for key in packed.get(_OMITTED_KEYS, ())}
            cache = {**packed, "record": record}
    return cache


def _share_images(versions: Json) -> Json:
    """Replace each repeated image list with the name of the first service that has it."""
    owners: dict[str, str] = {}
    shared = {}
    for service, version in versions.items():
        owner = owners.setdefault(str(version["images"]), service)
        shared[service] = dict(version)
        if owner != service:
            del shared[service]["images"]
            shared[service][_IMAGES_OF] = owner
    return shared


def _expand_images(versions: Json) -> Json:
    """Replace each reference to another service with that service's image list."""
    expanded = {service: dict(version) for service, version in versions.items()}
    for version in expanded.values():
        if owner := version.pop(_IMAGES_OF, ""):
            version["images"] = versions[owner]["images"]
    return expanded
