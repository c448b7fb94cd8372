"""Tests how the title of a guard's rollback names the two versions."""

import re

import pytest

from guard_tests.simulations.playground import playground
from quorumshift.domain.deployment.metadata import build_metadata
from quorumshift.domain.deployment.poll import REPLACED
from quorumshift.domain.messages.execution import Execution, Position
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.read.record import read_record
from quorumshift.report.render.record import format_full_title, format_record
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.versions import Image, Version
from tests.report.execution_data import build_rollout
from tests.report.recorded import replay_recording

OLD, NEW = "sha256:" + "a" * 64, "sha256:" + "b" * 64


def make_version(name, digest="", *sidecars, revision=2, settings="same"):
    images = (Image("node", f"quay.io/{name}", digest), *sidecars)
    return Version(f"arn/node:{revision}", images, settings)


GOOD = make_version("etcd:v2", OLD, Image("logs", "fluent-bit:1"), revision=1)
BAD = make_version("etcd:bad")


def build_rollback_title(tried, state="RolledBack", status="FAILED", stored=(), **sections):
    """Return the title for a deployment of ``tried`` over ``GOOD`` that failed on node-2.

    ``stored`` overrides keys of the guard's deployment record, and ``sections`` overrides keys of
    the execution's data.
    """
    metadata = build_metadata("arn:execution", "node:2")
    saved = DeploymentRecord(
        "r-1", metadata, 0, {}, versions={"node-2": GOOD}, target_versions={"node-2": tried}
    )
    cache = {"record": to_json(saved) | dict(stored), "identity": {}}
    data = {
        "nodeByNode": True,
        "request": {"follow": True},
        "deployment": {"id": "r-1", "services": ["node-1", "node-2"], "cache": cache},
        "observation": {"blamed": ["node-2"]},
        "stop": {"wasRunning": True},
    }
    execution = Execution("arn", "follow-1", status, 0, 1, {}, "", "")
    record = read_record(execution, Position(state, data | sections), 1)
    return format_full_title(record)


@pytest.mark.parametrize(
    ("tried", "expected"),
    [
        (BAD, "etcd:v2: etcd:bad"),
        (make_version("etcd:v2", NEW), f"etcd:v2@{OLD[:19]}: etcd:v2@{NEW[:19]}"),
        (make_version(f"etcd@{NEW}", NEW), f"etcd:v2: etcd@{NEW[:19]}"),
        (make_version("typo/etcd:v2"), "quay.io/etcd:v2: quay.io/typo/etcd:v2"),
        (make_version("etcd:v2", OLD, Image("logs", "fluent-bit:2")), "fluent-bit:1: fluent-bit:2"),
        (make_version("etcd:v2", OLD, settings="other"), "etcd:v2: a configuration change"),
        (make_version("etcd:v2", OLD), "etcd:v2: a redeployment"),
        (make_version("etcd:v2"), "etcd:v2: a redeployment"),
    ],
)
def test_title_shows_the_difference_between_the_good_and_failed_versions(tried, expected):
    assert build_rollback_title(tried) == f"Rolled back to {expected} failed on node-2"


@pytest.mark.parametrize(
    ("requested", "resolved", "expected"),
    [
        ("bad", NEW, "etcd:bad"),
        ("quay.io:443/etcd:bad", NEW, "etcd:bad"),
        ("v2", NEW, f"etcd@{NEW[:19]}"),  # the tag would also name the old image
        (NEW, NEW, f"etcd@{NEW[:19]}"),
        ("bad", OLD, f"etcd@{NEW[:19]}"),  # the tag resolved to another image
    ],
)
def test_a_pinned_image_is_named_by_the_requested_tag(requested, resolved, expected):
    request = {"image": requested, "deploymentConfig": ""}
    revision = {"image": f"quay.io/etcd@{resolved}"}
    title = build_rollback_title(
        make_version(f"etcd@{NEW}", NEW), request=request, revision=revision
    )
    assert title == f"Rolled back to etcd:v2: {expected} failed on node-2"


def test_an_image_is_not_blamed_for_a_manual_stop():
    """After a manual stop, the observation blames no node."""
    assert build_rollback_title(BAD, observation={}).endswith(": etcd:bad did not finish deploying")


def test_an_incomplete_rollback_does_not_claim_that_the_old_image_is_running():
    assert build_rollback_title(BAD, "RollingBack", "RUNNING").startswith(
        "Rolling back to etcd:v2: "
    )
    held = build_rollback_title(BAD, "Held", outcome={"held": True})
    assert held.startswith("Held while rolling back to etcd:v2: etcd:bad failed")
    partial = build_rollback_title(
        BAD, stored={"notRestored": {"node-2": ["volumeConfigurations"]}}
    )
    assert partial.startswith("Rolled back to etcd:v2, except for some service settings: ")


def test_a_superseded_deployment_does_not_claim_a_rollback():
    observation = {"rollout": build_rollout(replacedBy="r-2")}
    assert (
        build_rollback_title(BAD, "Superseded", observation=observation) == "Superseded: etcd:bad"
    )
    # A rollback's title would start with "Rolled back to".
    assert " to " not in format_full_title(replay_recording("rolled-back", error=REPLACED).record)


@pytest.mark.parametrize("stored", [{"versions": {}, "tried": {}}, {"versions": 3}, {"id": None}])
def test_old_or_unreadable_data_gets_a_title_without_images(stored):
    expected = "Rolled back to the previous version: the new version failed on node-2"
    assert build_rollback_title(BAD, stored=stored) == expected


@pytest.mark.extended
@pytest.mark.parametrize(
    "shape",
    [
        pytest.param("static", id="quorumshift deploys"),
        pytest.param("static,outside,tagged", id="another tool deploys under the same tag"),
        pytest.param("static,outside,forced", id="another tool forces a deployment"),
    ],
)
def test_simulated_rollback_has_the_same_title_in_all_outputs_and_repeats_no_digest(
    shape, tmp_path
):
    with playground(shape, tmp_path, "bad:voter@0+60") as cli:
        cli.somebody_deploys()
        cli.until_ended()
        record = from_json(ExecutionRecord, cli.json(0, "history")[0])
        title = format_full_title(record)
        assert re.fullmatch(r"Rolled back to \S+: \S+ failed on node-\d \(VoterCrashed\)", title)
        assert title in cli.run(0, f"report -o {tmp_path}/page.html")
        assert "`quorumshift report`" not in (tmp_path / "page.html").read_text()
        for summary in (format_record(record), cli.message("rolled back")):
            assert " ".join(summary.split()).startswith(title)
            digests = re.findall(r"sha256:\w{12}", summary)
            assert len(digests) == len(set(digests)) == 2, summary  # the old and new images


@pytest.mark.extended
def test_a_rollback_to_an_old_version_that_no_longer_starts_is_reported_as_held(tmp_path):
    with playground("static,outside,tagged", tmp_path, "decayed@0+60#0 bad:voter@0+60") as cli:
        cli.somebody_deploys()
        cli.until_ended()
        record = from_json(ExecutionRecord, cli.json(0, "history")[0])
    assert format_full_title(record).startswith(
        "Held while rolling back to sample:stable@sha256:2222"  # the simulation's initial image
    )
    assert "node-2 didn't recover on the old version either" in record.cause
