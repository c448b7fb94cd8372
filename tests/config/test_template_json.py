"""Tests that the JSON in the stacks survives CloudFormation and fits Lambda's environment limit.

CloudFormation would expand any ``{{resolve:…}}`` (a dynamic reference) that isn't escaped.
"""

import json
from dataclasses import replace

import pytest

from quorumshift.config import load
from quorumshift.config.effects import select_checked_keys
from quorumshift.config.reading import as_stored, from_stored
from quorumshift.config.settings import Settings
from quorumshift.domain.errors import InvalidConfiguration
from tests.synthesized import ETCD, ROLLING

REFERENCE = "{{resolve:ssm:name}}"


@pytest.mark.parametrize("text", [REFERENCE, "{" + REFERENCE, "\\" + REFERENCE * 2])
def test_a_dynamic_reference_is_stored_as_text(text):
    step = {"name": "migrate", "when": "pre-deploy", "command": ["echo", text]}
    configuration = load(ETCD, {"checks": [step], "service.environment.TEXT": text})
    variables = Settings.unprovisioned(configuration).environment()
    stored = as_stored(configuration)

    assert "{{resolve:" not in " ".join([stored, *variables.values()])
    assert Settings.read(variables).checks[0].command == ("echo", text)
    assert from_stored(stored, "sample").service.environment["TEXT"] == text


def test_the_update_check_receives_a_dynamic_reference_as_text():
    tables = {"raft": {"http": {"state": REFERENCE}}}
    selected = select_checked_keys(json.dumps(tables))
    assert "{{resolve:" not in selected
    assert json.loads(selected) == tables


def build_long_alarm_names(character):
    return [f"{number}{character * 250}" for number in range(4)]


@pytest.mark.guard
def test_the_lambda_environment_size_limit_counts_json_escapes():
    load(ROLLING, {"alarms.own": build_long_alarm_names("a")})  # fits, because "a" isn't escaped
    with pytest.raises(InvalidConfiguration, match=r"alarms\.own .* is too long"):
        load(ROLLING, {"alarms.own": build_long_alarm_names('"')})


@pytest.mark.guard
def test_a_stored_configuration_loads_even_if_it_exceeds_the_environment_size_limit():
    configuration = load(ROLLING)
    alarms = replace(configuration.alarms, own=tuple(build_long_alarm_names('"')))
    assert from_stored(as_stored(replace(configuration, alarms=alarms)), "sample").alarms == alarms
