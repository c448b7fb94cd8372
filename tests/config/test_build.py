"""Tests validation of the ``[build]`` table, and how the stacks store it."""

import pytest

from quorumshift.config import load
from quorumshift.config.drift import Drift
from quorumshift.config.reading import as_stored, from_stored
from tests.config.files import load_expecting_error
from tests.synthesized import ETCD, PRIVATE_BUILD, ROLLING


def test_every_key_survives_being_stored():
    written = load(ETCD, PRIVATE_BUILD)  # overrides that set the optional [build] keys
    assert from_stored(as_stored(written), "stack").build == written.build


def test_drift_reports_a_build_argument_that_the_stacks_lack():
    drift = Drift("file", load(ETCD, {"build.args.PROFILE": "debug"}), load(ETCD))
    assert drift.describe_differences().endswith("in build.args.PROFILE")


@pytest.mark.parametrize(("url", "differs"), [("", False), ("https://github.com/a/b", True)])
@pytest.mark.guard
def test_an_adopted_services_architecture_counts_as_a_difference_only_with_a_build(url, differs):
    installed, written = (
        load(ROLLING, {"service.architecture": architecture, "build.repository": url})
        for architecture in ("x86_64", "arm64")
    )
    assert bool(Drift("file", written, installed).describe_differences()) is differs


def test_a_secret_argument_is_rejected_without_quoting_it():
    keys = {"build.args.NPM_TOKEN": "hunter2"}
    message = load_expecting_error(ETCD, keys)
    assert "looks like a secret" in message
    assert "hunter2" not in message
    assert load(ETCD, keys | {"service.not_secret": ["NPM_TOKEN"]}).build.args


@pytest.mark.parametrize(
    ("args", "expected"),
    [({"A": "x" * 4095}, "at most 4,096 bytes"), ({"A": "a\0b"}, "U+0000"), ({"A=": ""}, "name")],
)
def test_an_oversized_or_malformed_build_argument_is_rejected(args, expected):
    assert expected in load_expecting_error(ETCD, {"build.args": args})
