"""Tests that notifications assembled from several parts read as whole sentences, without
repeats."""

import re

import pytest

from guard_tests.decisions.sample_advice import HELD, find_gaps_by_code
from guard_tests.decisions.sample_decisions import ONE_REPLACED, STATIC, three_service_record
from guard_tests.simulations.playground import playground
from guard_tests.situations import services
from quorumshift_guard.decisions.gaps import find_hold_gaps
from quorumshift_guard.model.services import describe_running_versions


def test_a_hold_reminder_has_one_sentence_for_each_reason():
    cluster = {"unknown": ("no quorum confirmed the list", "The member list may be old.")}
    found = find_gaps_by_code(
        lambda seen: find_hold_gaps(seen, STATIC),
        ONE_REPLACED,
        three_service_record(**HELD),
        cluster=cluster,
    )
    assert ". No quorum confirmed the list. The member list may be old" in found["held-r-1"].cause


def test_revisions_that_share_an_image_show_its_digest_once():
    """These three services run different revisions of the same image."""
    assert describe_running_versions(services("good0 | pin1 | copy2"), None).count("sha256:") == 1


@pytest.mark.extended
@pytest.mark.parametrize(
    "shape",
    [
        pytest.param("static", id="quorumshift deploys"),
        pytest.param("static,outside,tagged", id="another tool deploys under the same tag"),
    ],
)
def test_a_rollback_notification_starts_with_both_images(shape, tmp_path):
    """The new version crashes 60 seconds after it becomes a voter. With ``outside,tagged``, another
    tool deploys, and both versions share an image tag."""
    with playground(shape, tmp_path, "bad:voter@0+60") as cli:
        cli.somebody_deploys()
        cli.until_ended()
        message = cli.message("rolled back")
    lead = re.match(r"Rolled back to (\S+): (\S+) failed on node-\d \(VoterCrashed\)\. ", message)
    assert lead, message
    assert [message.count(image) for image in lead.groups()] == [1, 1], message
    digests = re.findall(r"sha256:\w{12}", message)
    assert len(digests) == len(set(digests)), message
