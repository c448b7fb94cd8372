"""Rehearses the manual's guard configuration, and compares the transcript on the same page."""

import re

import pytest

from tests.docs.guard_example import (
    get_example_block,
    install_example,
    shorten_transcript,
    watch_deployment,
)
from tests.docs.live_playground import live_playground

pytestmark = pytest.mark.slow


def normalize(transcript):
    """Mask times, IDs and the nodes' order, and drop the lines that depend on poll timing."""
    text = re.sub(r"(?m)^ +\d+:\d\d  (votes|phase) .*\n", "", transcript)
    text = re.sub(r" +\d+:\d\d|\b(follow|r)-\w+|node-\d(, node-\d)*", "_", text)
    return text.replace("the number of keys", "the hash of the keys").splitlines()  # etcd 3.5.1


def test_the_example_deploys_as_its_transcript_shows(tmp_path):
    with live_playground(tmp_path) as playground:
        install_example(playground)
        transcript = shorten_transcript(watch_deployment(playground))
    assert normalize(transcript) == normalize(get_example_block("console"))
    votes = re.findall(r"  votes +(.*)", transcript)
    assert votes[0] == "3 old"
    assert votes[-1] == "3 new"
    assert not re.search(r"[23] missing", transcript)  # at most one voter is down at a time
