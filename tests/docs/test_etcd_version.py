"""The etcd version that ``init`` pins agrees with the manual's advice."""

import re

from tests.docs.blocks import ROOT


def read_version_after(prefix, file):
    match = re.search(rf"{prefix}(\d+)\.(\d+)\.(\d+)", (ROOT / file).read_text(encoding="utf-8"))
    return tuple(map(int, match.groups()))


def test_init_pins_an_etcd_without_the_bugs_that_the_manual_lists():
    pinned = read_version_after("etcd:v", "quorumshift/servers/etcd/starter/Dockerfile")
    assert pinned >= read_version_after("you need ", "docs/servers/etcd.md")
    assert pinned == read_version_after("Dockerfile pins ", "docs/servers/etcd.md")
