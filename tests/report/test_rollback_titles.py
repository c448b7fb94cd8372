"""Tests that a rollback's summary starts with what failed and what is running now.

In the simulated deployments, ``bad:voter@0+60`` crashes a new node after 60 seconds as a voter, and
``decayed`` breaks any task of the old version that starts. With ``outside``, another tool deploys,
and ``tagged`` and ``forced`` reuse one image tag. See packages/guard/guard_tests/crash/world.py.
"""

import re

from quorumshift.domain.messages.rollback import without_repeated_digest
from quorumshift.report.render.record import format_record
from tests.report.recorded import replay_recording

OLD, NEW = "sha256:" + "a" * 64, "sha256:" + "b" * 64


def test_a_blue_green_rollback_names_both_revisions_and_the_new_image():
    summary = format_record(replay_recording("rolled-back").record)
    assert re.match(r"Rolled back to revision \S+:1: revision \S+:2 \(sample:v2\)", summary)
    assert summary.count("sha256:") == 1


def test_digests_are_kept_when_the_nodes_run_different_images():
    same = f"node-1:1 at {OLD[:19]} (1 task) and node-2:1 at {OLD[:19]} (1 task)"
    assert without_repeated_digest(same) == "node-1:1 (1 task) and node-2:1 (1 task)"
    mixed = same.replace(OLD[:19], NEW[:19], 1)
    assert without_repeated_digest(mixed) == mixed
