"""Tests that the GitHub action compares a commit's quorumshift.toml with the deployed stacks.

If the file has a safeguard (such as a pre-deploy step or an alarm) that the stacks lack, the job
must fail or warn.

The simulated stacks have the pre-deploy step "migrate" and the alarm ``ALARM``. The service starts
at v1, ``push_image`` pushes the next tag, and ``migrations`` lists the tags that "migrate" ran for.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from awsstage.testing.isolation import NO_ACCOUNT
from quorumshift.cli.action.configuration import read_safeguards
from quorumshift.cli.action.request import BadInput, asked
from quorumshift.config import load
from quorumshift.config.safeguards import (
    hash_task_settings,
    safeguards_of_configuration,
    safeguards_of_settings,
)
from quorumshift.config.settings import ENVIRONMENT_VARIABLE, Settings
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.request import parse_request
from quorumshift_rehearsal.samples import ETCD, ROOT
from tasks.wiring import wiring
from tests.cli.action.push_inputs import compute_push_inputs
from tests.crash.aws import ALARM
from tests.crash.machines import DEPLOY
from tests.crash.world import FIRST
from tests.guard_harness import import_guard_harness
from tests.service_lifecycle.simulation import SimulatedService

COMMIT = "0a1b2c3"
FILE = "quorumshift.toml"
MACHINE = "arn:aws:states:us-east-1:123456789012:stateMachine:sample-deploy"
SEED_STEP = '\n[[checks]]\nname = "seed"\nwhen = "pre-deploy"\nfunction = "seed"\n'
CONFIGURATION = """format = 3
service = {name = "sample", port = 8080}
load_balancer = {plain_http = true}
raft = {dialect = "etcd", snapshot_days = 0}
trial = {requests = 0}
"""


@pytest.fixture(autouse=True)
def checkout(tmp_path, monkeypatch):
    """The commit adds the step "seed", which the simulated stacks don't have."""
    monkeypatch.chdir(tmp_path)
    Path(FILE).write_text(CONFIGURATION + SEED_STEP)


@pytest.fixture(params=["codedeploy", "ecs"])
def service(request):
    simulated = SimulatedService(request.param)
    with simulated.running():
        yield simulated


def read_inputs(**inputs):
    variables = {f"QUORUMSHIFT_{name.upper()}": value for name, value in inputs.items()}
    return asked({"GITHUB_RUN_ID": "7", "QUORUMSHIFT_STATE_MACHINE": MACHINE, **variables})


def read_request(**action_inputs):
    inputs = read_inputs(**action_inputs)
    return read_safeguards(inputs).add_to_request(inputs).input


def install_as(environment):
    """Name the running simulation's environment. The simulation restores the variables."""
    os.environ[ENVIRONMENT_VARIABLE] = environment
    wiring.cache_clear()


def run_job(service, expected_end, **action_inputs):
    """Run the action's deployment. Return the cause of its failure, or else its warning."""
    inputs = read_inputs(**action_inputs)
    file = read_safeguards(inputs)
    execution = service.start(**json.loads(file.add_to_request(inputs).input))
    service.expect_end(execution, expected_end)
    service.sleep(60)
    return execution.ended.cause or file.describe_difference(execution.data)


@pytest.mark.extended
def test_a_push_is_refused_if_the_stacks_lack_its_migration(service):
    service.source.tags[COMMIT] = service.source.tags[service.push_image()]
    push = compute_push_inputs(Path.cwd(), COMMIT)
    revisions = len(service.source.revisions)
    assert 'lack: pre-deploy step "seed"' in run_job(service, "Failed", **push)
    assert (service.deployments, len(service.source.revisions)) == ({}, revisions)


@pytest.mark.extended
def test_a_push_deploys_without_a_warning_if_the_stacks_have_its_safeguards(service):
    step = SEED_STEP.replace("seed", "migrate")
    Path(FILE).write_text(f'{CONFIGURATION}alarms.own = ["{ALARM}"]{step}')
    assert run_job(service, "Deployed", config=FILE, image=service.push_image()) == ""
    assert service.migrations == ["v2"]


@pytest.mark.extended
def test_a_push_with_a_new_variable_is_refused_and_then_deploys_it_with_its_code(service):
    Path(FILE).write_text(CONFIGURATION.replace("8080", '8080, environment.SETTING = "db.test"'))
    tag = service.push_image()
    service.source.tags[COMMIT] = service.source.tags[tag]
    push = compute_push_inputs(Path.cwd(), COMMIT)
    refusal = run_job(service, "Failed", **push)
    assert "differ in service.environment.SETTING. Run `quorumshift install`" in refusal
    assert "db.test" not in refusal + read_request(**push)
    assert (service.deployments, service.migrations) == ({}, [])

    service.update_stack("db.test", hash_task_settings(load(FILE)))
    run_job(service, "Deployed", **push)
    version = service.source.version(service.service.primary.revision)
    assert version == f"{service.source.tags[tag]}+db.test"


@pytest.mark.parametrize(
    ("inputs", "is_compared"),
    [
        ({"config": FILE, "image": "v2"}, True),
        ({"config": FILE, "apply_settings": "true"}, True),
        ({"config": FILE, "task_definition": "previous"}, False),
        ({"config": FILE, "task_definition": "sample:1"}, False),
        ({"config": FILE, "task_definition": "current"}, False),
        ({"image": "v2"}, False),
    ],
)
def test_task_settings_are_compared_only_for_a_new_version(inputs, is_compared):
    assert ("taskSettings" in read_request(**inputs)) is is_compared


def test_an_adopted_service_has_no_task_settings_to_compare():
    Path(FILE).write_text(f"{CONFIGURATION}adopt.service = true")
    assert "taskSettings" not in read_request(config=FILE, image="v2")


def test_defaults_the_image_tag_and_other_keys_are_not_task_settings():
    keys = {"service.image_tag": "v9", "service.memory": 512, "deployment.poll_seconds": 7}
    assert hash_task_settings(load(FILE, keys)) == {}


@pytest.mark.extended
def test_a_missing_alarm_is_refused_before_the_migration(service):
    Path(FILE).write_text(f'{CONFIGURATION}alarms.own = ["payments"]')
    assert "alarms.own" in run_job(service, "Failed", config=FILE, image=service.push_image())
    assert service.migrations == []


@pytest.mark.extended
def test_new_settings_are_refused_unless_the_missing_step_is_skipped(service):
    revision = service.update_stack("another database")  # registers a revision with new settings
    assert '"seed"' in run_job(service, "Failed", config=FILE, task_definition=revision)
    assert '"seed"' in run_job(service, "Failed", config=FILE, apply_settings="true")
    run_job(service, "Deployed", config=FILE, apply_settings="true", skip_pre_deploy="true")


@pytest.mark.extended
@pytest.mark.parametrize("target", ["previous", "current", "older"])
def test_a_job_without_config_and_a_rollback_only_warn(service, target):
    revision = service.service.primary.revision if target == "older" else target
    assert '"seed"' in run_job(service, "Deployed", image=service.push_image())
    assert '"seed"' in run_job(service, "Deployed", config=FILE, task_definition=revision)


@pytest.mark.extended
def test_staging_file_can_roll_production_back_but_not_deploy_to_it(service):
    install_as("prod")
    Path(FILE).write_text(f'{CONFIGURATION}environment.name = "prod"')
    older = service.service.primary.revision
    run_job(service, "Deployed", config=FILE, image=service.push_image())

    Path(FILE).write_text(f'{CONFIGURATION}environment.name = "staging"')
    refusal = "staging environment, but the service in account 123456789012, us-east-1, is prod"
    for request in ({"image": service.push_image()}, {"task_definition": "current"}):
        assert refusal in run_job(service, "Failed", config=FILE, **request)
    assert service.migrations == ["v2"]
    for target in (older, "previous"):
        warning = run_job(service, "Deployed", config=FILE, task_definition=target)
        assert "is for the staging environment, but the service is prod" in warning


@pytest.mark.extended
def test_production_file_deploys_to_staging_with_a_warning(service):
    install_as("staging")
    Path(FILE).write_text(f'{CONFIGURATION}environment.name = "prod"')
    warning = run_job(service, "Deployed", config=FILE, image=service.push_image())
    assert "is for the prod environment, but the service is staging" in warning


@pytest.mark.extended
@pytest.mark.parametrize("given", [{"image": "v2"}, {"task_definition": "current"}])
@pytest.mark.guard
def test_staging_file_cannot_deploy_to_a_production_guard(tmp_path, given):
    terminal = import_guard_harness("simulations.terminal").terminal
    with terminal("double", tmp_path) as cli:  # writes a guard's quorumshift.toml
        install_as("prod")
        Path(FILE).write_text(f'{Path(FILE).read_text()}[environment]\nname = "staging"')
        inputs = read_inputs(config=FILE, **given)
        request = read_safeguards(inputs).add_to_request(inputs).input
        execution = cli.world.machines.start(DEPLOY, FIRST, request)
        cli.until(lambda: execution.ended)
        assert "is for the staging environment" in execution.ended.cause
        assert cli.revisions() == ["11"] * 3


def test_another_services_file_is_reported():
    assert read_safeguards(read_inputs(config=FILE, image="v2")).other_service == ""
    Path(FILE).write_text(CONFIGURATION.replace('"sample"', '"billing"'))
    assert read_safeguards(read_inputs(config=FILE, image="v2")).other_service == "billing"


def test_an_invalid_file_blocks_only_a_new_version_that_sets_config():
    Path(FILE).write_text("[service")
    with pytest.raises(BadInput, match=f"config: {FILE}"):
        read_safeguards(read_inputs(config=FILE, image="v2"))
    for given in ({"image": "v2"}, {"config": FILE, "task_definition": "sample:1"}):
        assert "Cannot confirm" in read_safeguards(read_inputs(**given)).describe_difference({})


def test_a_push_without_quorumshift_toml_compares_no_safeguards():
    Path(FILE).unlink()
    push = compute_push_inputs(Path.cwd(), COMMIT)
    assert read_safeguards(read_inputs(**push)) is None


def test_a_step_that_only_waits_rejects_config():
    with pytest.raises(BadInput, match="remove config"):
        read_inputs(wait="before", config=FILE)


@pytest.mark.parametrize("key", ["requireSafeguards", "taskSettings"])
@pytest.mark.parametrize("value", [None, True, {"steps": ["migrate"]}])
def test_malformed_safeguards_are_rejected(key, value):
    with pytest.raises(InvalidRequest, match=key):
        parse_request({key: value}, "config")


@pytest.mark.parametrize(
    ("edit", "is_missing"), [({"seconds": 60}, False), ({"command": ["/app", "up"]}, True)]
)
def test_a_step_counts_as_missing_if_its_command_differs_but_not_if_its_timeout_does(
    edit, is_missing
):
    step = {"name": "migrate", "when": "pre-deploy", "command": ["/app"]}
    variables = Settings.unprovisioned(load(ETCD.configuration, {"checks": [step]})).environment()
    wanted = safeguards_of_configuration(load(ETCD.configuration, {"checks": [step | edit]}))
    missing = wanted.list_missing_from(safeguards_of_settings(Settings.read(variables)))
    assert ('pre-deploy step "migrate"' in missing) is is_missing


@pytest.mark.extended
@pytest.mark.guard
def test_every_released_file_can_be_read_with_only_the_standard_library():
    script = """
import sys
from quorumshift.cli.action.configuration import Asked, read_safeguards
for path in sys.argv[1:]:
    read_safeguards(Asked("", "", '{"image": "v2"}', "", config=path))
"""
    files = [ROOT / FILE, *ROOT.glob("tests/releases/*/*.toml")]
    environment = {**NO_ACCOUNT, "PYTHONPATH": f"{ROOT}:{ROOT}/packages/guard"}
    # The -S option hides site-packages, so any third-party import would fail the script.
    subprocess.run([sys.executable, "-S", "-c", script, *files], env=environment, check=True)
