"""Only a service with ``raft.bootstrap_port`` has the table, and only three functions reach it."""

import re

import pytest

from quorumshift.function_specs import FUNCTIONS
from quorumshift.names import KEEP, RECONCILE, RECOVER
from tests.infra.deployment.resources import role
from tests.infra.template import Template, merged
from tests.synthesized import BOOTSTRAPPED, BY_ECS, HTTP, WITHOUT_RECONCILE, synthesized

pytestmark = pytest.mark.extended

TABLE = "AWS::DynamoDB::Table"


def bootstrap_tables(template):
    return [name for name in template.of(TABLE) if name.startswith("Bootstrap")]


def rights(template):
    return {
        (state, action, where.rpartition(":")[2])
        for state in FUNCTIONS
        for action, resources in template.granted(role(template, state)).items()
        for where in resources
        if action.startswith("dynamodb:") and not where.endswith("-owner")
    }


def test_three_functions_may_read_and_write_the_item():
    template = Template(merged(synthesized(HTTP, BOOTSTRAPPED)))
    (name,) = bootstrap_tables(template)
    table = f"table/{template.resources[name]['Properties']['TableName']}"
    assert rights(template) == {
        (state, f"dynamodb:{verb}", table)
        for state in (RECONCILE, KEEP, RECOVER)
        for verb in ("GetItem", "PutItem")
    }


def test_without_the_key_there_is_no_table(snaketron):
    assert not bootstrap_tables(snaketron)
    assert set(re.findall(r":table/[\w-]+-(\w+)", str(snaketron.resources))) == {"owner"}


def test_the_first_tasks_start_after_their_rule_and_the_table_even_without_reconcile():
    template = Template(merged(synthesized(HTTP, BOOTSTRAPPED | BY_ECS | WITHOUT_RECONCILE)))
    (rule,) = [name for name in template.of("AWS::Events::Rule") if "Reconciliation" in name]
    (service,), (table,) = template.of("AWS::ECS::Service"), bootstrap_tables(template)
    assert rule in template.resources[service]["DependsOn"]
    assert table in template.resources[rule]["DependsOn"]
