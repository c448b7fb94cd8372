"""Tests how the preview and ``doctor`` report drift between quorumshift.toml and the deployed
stacks."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from botocore.exceptions import ClientError

from quorumshift.cli import preview
from quorumshift.cli.drift import read_drift
from quorumshift.config import load
from quorumshift.config.drift import Drift
from quorumshift.config.reading import as_stored
from quorumshift.config.settings import Settings
from quorumshift.doctor.account import check_configuration
from quorumshift.doctor.checks import Checklist, CheckState
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.request.preview import Preview
from quorumshift.domain.request.request import Request
from quorumshift.names import BLUE_GREEN_CONFIG_KEY, VARIABLES
from quorumshift.report.model.execution import Revision
from quorumshift.usecases.deployment.revisions import RevisionChoice
from quorumshift_rehearsal.samples import ETCD
from tasks import observe
from tests.report.sample_status import RECORD

MIGRATION = {"checks": [{"name": "migrate", "when": "pre-deploy", "function": "migrate"}]}
SAFEGUARDS = {
    "deployment.approve": ["before-traffic"],
    "deployment.irreversible": True,
    "deployment.freeze": ["Fri 15:00 to Mon 06:00"],
    "alarms.own": ["errors"],
    "trial.requests": 100,
    "raft.snapshot_days": 7,
}
NEW_VERSION_PREVIEW = Preview("app:1", None, None, None, "config", (), 0, "")
SOURCES = ("template", "function")
"""Where the CLI finds the deployed settings.

``template``: in the stack template's metadata.
``function``: by calling the Observe function, because the user can't read the template.
"""


def load_configuration(overrides):
    return load(ETCD.configuration, {"raft.snapshot_days": 0, "trial.requests": 0, **overrides})


OPTIONS = Mock(config="my.toml", guard=None)


def mock_service(written, deployed, source):
    """Mock a service whose local file has the ``written`` configuration, and whose stacks have the
    ``deployed`` one."""
    bucket = "bucket" if deployed.raft.snapshot_days else ""
    variables = replace(Settings.unprovisioned(deployed), snapshots=bucket).environment()
    function = {
        "FunctionName": deployed.names.function("Observe"),
        "Environment": {"Variables": variables | {"QUORUMSHIFT_TOPIC": {"Ref": "Topic"}}},
    }
    resources = {
        "Observe": {"Properties": function},
        "Evidence": {"Metadata": {BLUE_GREEN_CONFIG_KEY: as_stored(deployed)}},
    }
    service = Mock(configuration=written, names=written.names)
    service.wiring.alarms.describe.return_value = [
        SimpleNamespace(name=name) for name in deployed.alarms.own
    ]
    get_template = service.client().get_template
    get_template.return_value = {"TemplateBody": {"Resources": resources}}
    if source == "function":
        get_template.side_effect = ClientError({"Error": {"Code": "AccessDenied"}}, "GetTemplate")
        service.observe.read_variables.return_value = variables
    return service


@pytest.mark.parametrize("source", SOURCES)
def test_a_matching_file_gets_no_warning(source):
    same = load_configuration(MIGRATION | SAFEGUARDS)
    drift = read_drift(mock_service(same, same, source), OPTIONS)
    assert (
        preview.report_drift(NEW_VERSION_PREVIEW, drift, {}, is_rollback=False)
        == NEW_VERSION_PREVIEW
    )


@pytest.mark.parametrize("source", SOURCES)
def test_a_new_version_is_refused_if_the_stacks_lack_a_safeguard(source):
    drift = read_drift(
        mock_service(load_configuration(MIGRATION | SAFEGUARDS), load_configuration({}), source),
        OPTIONS,
    )
    (refusal,) = preview.report_drift(NEW_VERSION_PREVIEW, drift, {}, is_rollback=False).refusals
    for name in ('pre-deploy step "migrate"', *SAFEGUARDS):
        assert name in refusal


@pytest.mark.parametrize(
    "key", ["raft.tolerance", "raft.minimum_voters", "deployment.bake_minutes"]
)
def test_a_stricter_quorum_rule_or_a_bake_is_a_safeguard(key):
    deployed = load_configuration({})
    table, name = key.split(".")
    # The value 5 is higher than the deployed value of each key.
    written = replace(deployed, **{table: replace(getattr(deployed, table), **{name: 5})})
    assert key in Drift("my.toml", written, deployed).describe_missing_safeguards()


@pytest.mark.parametrize(
    ("edit", "shown", "asked", "is_rollback"),
    [
        pytest.param(MIGRATION, NEW_VERSION_PREVIEW, {}, True, id="rollback"),
        pytest.param(
            MIGRATION, replace(NEW_VERSION_PREVIEW, changes=()), {}, False, id="redeployment"
        ),
        pytest.param(
            {"service.image_tag": "v9"}, NEW_VERSION_PREVIEW, {}, False, id="not a safeguard"
        ),
        pytest.param(
            {"deployment.irreversible": True},
            NEW_VERSION_PREVIEW,
            {"irreversible": True},
            False,
            id="set by the request",
        ),
    ],
)
def test_a_harmless_difference_only_warns(edit, shown, asked, is_rollback):
    drift = read_drift(
        mock_service(load_configuration(edit), load_configuration({}), "template"), OPTIONS
    )
    result = preview.report_drift(shown, drift, asked, is_rollback=is_rollback)
    assert result.refusals == ()
    assert f"differs from the deployed stacks in {next(iter(edit))}" in result.warnings[0]


@pytest.mark.parametrize("response", [{}, ObservationFailed("throttled")])
def test_unreadable_stacks_get_a_warning(response):
    service = mock_service(load_configuration(MIGRATION), load_configuration({}), "function")
    service.observe.read_variables.side_effect = [response]
    result = preview.report_drift(
        NEW_VERSION_PREVIEW, read_drift(service, OPTIONS), {}, is_rollback=False
    )
    assert result.refusals == ()
    assert "cannot confirm that the stacks have the settings" in result.warnings[0]


def test_the_observe_function_reports_its_settings(world):
    world.configure(irreversible=True)
    assert Settings.read(observe.handler({VARIABLES: True}, None)[VARIABLES]).irreversible


@pytest.mark.parametrize(
    ("edit", "state"),
    [
        (MIGRATION, CheckState.FAIL),
        ({"service.image_tag": "v9"}, CheckState.SKIP),  # differs, but isn't a safeguard
        ({}, CheckState.OK),
    ],
)
def test_doctor_compares_the_file_with_the_stacks(edit, state):
    checks, written = Checklist("configuration"), load_configuration(edit)
    expected = Mock(adopt=written.adopt, drift=Drift("my.toml", written, load_configuration({})))
    check_configuration.run(checks, expected, None, None)
    assert checks.group().checks[-1].state is state


@pytest.mark.parametrize(
    ("live", "asked", "warns"),
    [
        pytest.param("app:1", {}, True, id="after a rollback"),
        pytest.param("app:3", {"asServed": True}, True, id="after a rollback to a copy"),
        pytest.param("app:3", {"image": "v3"}, False, id="after a release"),
    ],
)
def test_a_rollback_warns_only_if_it_would_undo_the_previous_rollback(
    monkeypatch, live, asked, warns
):
    """The last execution, with the request ``asked``, went from app:2 to ``live``. The new rollback
    returns to app:2. ``asServed`` marks a request as a rollback."""
    past = replace(RECORD, revision=Revision("app:2", live, "", registered=False), request=asked)
    monkeypatch.setattr(preview, "_read_recent_executions", lambda _: [past])
    request, choice = Request("config", as_served=True), RevisionChoice(live, "app:2", "v2")
    assert bool(preview._warn_of_second_rollback(None, request, choice)) is warns
