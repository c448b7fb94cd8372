"""Tests how the cache is compacted in an execution's Step Functions data.

``deployment``, ``observation``, ``stop`` and ``rollback`` are the results of successive states.

``tried`` is the JSON key of ``target_versions``. A cache that omits unchanged fields lists them in
``asBefore``.
"""

import json
from dataclasses import replace

from guard_tests.contexts import IDENTITY, RUNNING, build_poll_context, parametrize_by_id
from guard_tests.situations import build_record, per_service, version
from quorumshift.domain.serialization import from_json, to_json
from quorumshift_guard.decisions import verdict
from quorumshift_guard.model.cache import Cache
from quorumshift_guard.model.payload_compaction import pack_cache, pack_poll, unpack_last_cache
from quorumshift_guard.model.poll_state import PollState


def build_cache(service_count):
    withdrawn = per_service(version, "new1 " * service_count)
    large = build_record(
        "new1 " * service_count,
        "good0 " * service_count,
        target_versions="new1 " * service_count,
        withdrawn=withdrawn,
    )
    return Cache(large, IDENTITY)


def test_each_state_stores_only_the_large_parts_that_it_has_changed():
    first = build_cache(2)
    later = replace(first, record=replace(first.record, target_versions={}))
    data = {"deployment": pack_cache(first, {}, "deployment")}
    for _ in range(2):  # a poll replaces its own result
        data["observation"] = pack_cache(later, data, "observation")
        assert data["observation"]["cache"]["asBefore"] == ["versions", "targets"]
        assert unpack_last_cache(data) == later
    data["stop"] = pack_cache(first, data, "stop")
    assert unpack_last_cache(data) == first
    last = replace(first, unsaved=True)
    packed = pack_cache(last, data, "rollback")
    assert not packed["cache"]["record"].keys() & {"versions", "tried", "targets"}
    assert unpack_last_cache(json.loads(json.dumps(data | {"rollback": {"poll": packed}}))) == last


@parametrize_by_id(
    "count, owner, has_images", {"nine services": (9, None, True), "ten": (10, "s0", False)}
)
def test_a_large_cluster_stores_equal_images_once(count, owner, has_images):
    packed = pack_cache(build_cache(count), {}, "deployment")["cache"]
    for key in ("versions", "tried", "withdrawn"):
        second = packed["record"][key]["s1"]
        assert second.get("imagesOf") == owner
        assert ("images" in second) == has_images
    assert unpack_last_cache({"deployment": {"cache": packed}}) == build_cache(count)


def test_the_empty_image_list_that_release_0_5_stored_is_ignored():
    packed = pack_cache(build_cache(10), {}, "deployment")
    packed["cache"]["record"]["versions"]["s1"]["images"] = []
    assert unpack_last_cache({"deployment": packed}) == build_cache(10)


def test_a_partial_cache_that_0_10_stored_under_its_own_key_is_read():
    first = build_cache(2)
    later = replace(first, unsaved=True)
    data = {"deployment": pack_cache(first, {}, "deployment")}
    changes = pack_cache(later, data, "observation")["cache"]
    assert changes["asBefore"]
    assert unpack_last_cache(data | {"observation": {"cacheChanges": changes}}) == later


def test_the_whole_cache_of_an_older_release_is_read():
    assert unpack_last_cache({"observation": {"cache": to_json(build_cache(1))}}) == build_cache(1)
    assert unpack_last_cache({}) is None


def test_only_the_final_poll_drops_its_history_and_cached_tasks():
    history = {
        "targets": RUNNING.targets,
        "voters": ("a",),
        "voted": {"a": 1.0},
        "inherited": ("a",),
    }
    poll = build_poll_context(
        history=history, cache={"tasks": {"s0": ("a",)}, "counts": {"s0": "1"}}
    ).poll
    assert from_json(PollState, pack_poll(poll, {}, "observation")) == poll
    fault = verdict.build_fault("VoterCrashed", "it crashed")
    last = from_json(PollState, pack_poll(replace(poll, assessment=fault), {}, "observation"))
    assert last == build_poll_context(poll={"assessment": fault}, history={"inherited": ()}).poll
    assert pack_poll(replace(last, cache=None), {}, "observation")["cache"] is None
