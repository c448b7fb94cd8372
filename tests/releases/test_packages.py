"""Tests that the Go and Rust packages never change without a new version, which is how ``status``
and ``doctor`` tell a team about a fix."""

import json

import pytest

from quorumshift.adopt.vendoring import RELEASED
from quorumshift.doctor.package_copies import LANGUAGES, get_shipped
from quorumshift.domain.version_numbers import parse_version
from tests.releases.checkout import ROOT
from tests.releases.packages import list_checksums

RELEASES = json.loads(RELEASED.read_text())


@pytest.mark.parametrize("language", LANGUAGES)
def test_package_has_the_version_of_the_release_that_last_changed_it(language):
    shipped = get_shipped(language)
    version = parse_version(shipped.version)
    assert version
    changed_since = [
        release
        for release, packages in RELEASES.items()
        if parse_version(release) >= version and packages[language] != list_checksums(shipped)
    ]
    assert not changed_since, f"set the version in {shipped.folder} to that of the next release"


def test_every_release_with_the_packages_has_recorded_them():
    recorded = {parse_version(file.name) for file in (ROOT / "tests" / "releases").iterdir()}
    expected = {version for version in recorded if version >= (0, 12)}
    assert expected <= set(map(parse_version, RELEASES)), "run `python -m tests.releases.packages`"
