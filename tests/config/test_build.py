"""Tests validation of the ``[build]`` table, and how the stacks store it."""

import json

import pytest

from quorumshift.config import load
from quorumshift.config.drift import Drift
from quorumshift.config.reading import as_stored, from_stored
from tests.config.files import load_expecting_error
from tests.synthesized import ETCD, PRIVATE_BUILD, ROLLING


def test_unset_keys_are_not_stored_because_old_clis_reject_them():
    assert list(json.loads(as_stored(load(ETCD)))["build"]) == [
        "repository",
        "branch",
        "dockerfile",
    ]


def test_every_key_survives_being_stored():
    written = load(ETCD, PRIVATE_BUILD)  # overrides that set the optional [build] keys
    assert from_stored(as_stored(written), "stack").build == written.build


def test_drift_reports_a_build_argument_that_the_stacks_lack():
    drift = Drift("file", load(ETCD, {"build.args.PROFILE": "debug"}), load(ETCD))
    assert drift.describe_differences().endswith("in build.args.PROFILE")


@pytest.mark.parametrize(("url", "stored"), [("", "x86_64"), ("https://github.com/a/b", "arm64")])
def test_an_adopted_services_architecture_is_stored_only_with_a_build_repository(url, stored):
    """Older CLIs reject it otherwise, so the default, x86_64, is stored instead."""
    written = load(ROLLING, {"service.architecture": "arm64", "build.repository": url})
    assert json.loads(as_stored(written))["service"]["architecture"] == stored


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
