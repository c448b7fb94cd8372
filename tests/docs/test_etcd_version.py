"""Tests that the manual's etcd versions are the ones that the tests run and ``init`` pins."""

import re

import pytest

from tests.docs.blocks import ROOT
from tests.etcd_releases import read_pinned_version

PAGE = (ROOT / "docs/servers/etcd.md").read_text(encoding="utf-8")


def parse(version):
    return tuple(map(int, version.split(".")))


@pytest.mark.parametrize("minor", ["3.5", "3.6", "3.7"])
def test_the_manual_lists_the_tested_release_and_it_has_none_of_the_listed_bugs(minor):
    tested, minimum = re.search(rf"\| {minor} \| (\S+) \| (\S+) \|", PAGE).groups()
    assert tested == read_pinned_version(minor)
    assert parse(tested) >= parse(minimum)
    assert tested in (ROOT / "README.md").read_text(encoding="utf-8")


def test_the_manual_names_the_release_that_init_pins():
    assert f"Dockerfile pins {read_pinned_version()}," in PAGE
