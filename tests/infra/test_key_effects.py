"""Tests each configuration key's declared effect, by editing the key and comparing the templates.

A ``SAFE`` key changes nothing that running tasks depend on, and a ``NEXT_DEPLOYMENT`` key changes
the task definition. ``CHECKED`` and ``FIXED`` keys go through the *update check*, a custom resource
that can refuse the stack update.
"""

import json
from typing import NamedTuple

import pytest

from quorumshift.config import load
from quorumshift.config.effects import list_effects, list_tables
from quorumshift.config.keys import CHECKED, FIXED, NEXT_DEPLOYMENT, SAFE, Effect
from quorumshift.config.reading import load_for_comparison
from quorumshift.config.safeguards import hash_task_settings
from quorumshift.domain.request.provenance import SETTINGS_LABEL
from quorumshift.updates.rules import list_refusals
from quorumshift_rehearsal.synthesis import get_assemblies
from tests.infra.template import as_list, read_stack_templates
from tests.synthesized import ETCD
from tests.updates.edits import find_edit, make_fragile_service
from tests.updates.services import ENGINES, make_edit

EFFECTS = list_effects()
TASK_DEFINITION = "AWS::ECS::TaskDefinition"
NOT_REFUSED = {
    "service.desired_count": "the locks make scaling safe",
    "load_balancer.health_interval_seconds": "the health check's request stays the same",
    "load_balancer.healthy_threshold": "the health check's request stays the same",
    "load_balancer.unhealthy_threshold": "the health check's request stays the same",
}
"""Checked edits that change a resource of the running service, and why they're allowed anyway."""
NOT_HASHED = {
    "service.image_tag": "a commit brings its own image",
    "names.repository": "a commit brings its own image",
    "names.family": "a running service can't change it",
    "environment.tags": "the code can't depend on them",
}
"""Keys that change the task definition, and why a push needn't compare them with the stacks."""
BATCH = 10
"""The number of configurations for one CDK process, which never frees their memory."""


class Change(NamedTuple):
    """A resource that an update adds, changes or deletes. A missing side is ``None``."""

    stack: str
    name: str
    type: str
    old: dict | None
    new: dict | None


def test_every_key_declares_its_effect():
    assert [key for key, effect in EFFECTS.items() if not isinstance(effect, Effect)] == []


@pytest.mark.extended
@pytest.mark.guard
def test_every_key_has_a_sample_edit():
    assert [key for key in EFFECTS if not any(find_edit(key, engine) for engine in ENGINES)] == []


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("table", [table for table, _ in list_tables()])
@pytest.mark.guard
def test_editing_a_key_changes_only_what_its_effect_allows(table):
    keys = [key for key in EFFECTS if key.rpartition(".")[0] == table]
    cases = [(key, engine) for engine in ENGINES for key in keys if find_edit(key, engine)]
    assert cases
    problems = []
    for start in range(0, len(cases), BATCH):
        batch = cases[start : start + BATCH]
        edits = [find_edit(key, engine) for key, engine in batch]
        for (key, engine), edit, templates in zip(batch, edits, synthesize(edits), strict=True):
            for problem in find_contradictions(key, EFFECTS[key], edit, *templates):
                problems.append(f"{key} ({engine}) is declared {EFFECTS[key]}, but {problem}")
    assert not problems, "\n".join(problems)


WRONG_EFFECTS = [
    ("service.port", NEXT_DEPLOYMENT, "SecurityGroupIngress"),
    ("service.health_path", NEXT_DEPLOYMENT, "TargetGroup"),
    ("adopt.secrets", NEXT_DEPLOYMENT, "IAM::Policy"),
    ("service.memory", SAFE, "changes the task definition"),
    ("service.memory", CHECKED, "doesn't run its update check"),
]


@pytest.fixture(scope="module")
def edited_templates():
    """The templates before and after the edit of each key, from one run of the CDK."""
    edits = {key: find_edit(key, "codedeploy") for key, _, _ in WRONG_EFFECTS}
    return dict(zip(edits, synthesize(list(edits.values())), strict=True))


@pytest.mark.extended
@pytest.mark.parametrize(("key", "wrong_effect", "expected"), WRONG_EFFECTS)
def test_a_wrong_effect_is_detected(key, wrong_effect, expected, edited_templates):
    edit, templates = find_edit(key, "codedeploy"), edited_templates[key]
    assert list(find_contradictions(key, EFFECTS[key], edit, *templates)) == []
    assert expected in " ".join(find_contradictions(key, wrong_effect, edit, *templates))


@pytest.mark.parametrize("assembly", ["cloud_assembly", "adopting_assembly", "with_everything"])
def test_every_resource_waits_for_the_update_check(assembly, request):
    for template in read_stack_templates(request.getfixturevalue(assembly)).values():
        assert list_unchecked_resources(template) == []


def test_the_stack_records_the_hashes_that_the_action_computes(cloud_assembly):
    (labels,) = (
        resource["Properties"]["ContainerDefinitions"][0]["DockerLabels"]
        for template in read_stack_templates(cloud_assembly).values()
        for name, resource in template["Resources"].items()
        if "StackRecord" in name
    )
    hashes = hash_task_settings(load_for_comparison(ETCD))
    assert hashes
    assert json.loads(labels[SETTINGS_LABEL]) == hashes


def synthesize(edits):
    """Return the templates before and after each edit."""
    before = [(edit.file, edit.before) for edit in edits]
    after = [(edit.file, edit.before | edit.changes) for edit in edits]
    templates = [read_stack_templates(folder) for folder in get_assemblies(before + after, print)]
    return zip(templates[: len(edits)], templates[len(edits) :], strict=True)


def find_contradictions(key, effect, edit, before, after):
    """Yield each way in which the templates before and after the edit contradict ``effect``."""
    changes = list(list_changes(before, after))
    risky = [f"{change.type} {change.name}" for change in changes if is_risky(change)]
    changes_tasks = any(
        change.type == TASK_DEFINITION and "StackRecord" not in change.name for change in changes
    )
    old, new = (load(edit.file, keys) for keys in (edit.before, edit.before | edit.changes))
    if (
        changes_tasks
        and key not in NOT_HASHED
        and hash_task_settings(old) == hash_task_settings(new)
    ):
        yield "it changes the task definition without in_task=True, so a push would ignore it"
    if effect is SAFE and changes_tasks:
        yield "it changes the task definition"
    if effect is NEXT_DEPLOYMENT and not changes_tasks:
        yield "it doesn't change the task definition"
    if effect not in (CHECKED, FIXED):
        yield from (f"it changes {resource}" for resource in risky)
        return
    # The CA certificates are in the Lambda package, and have their own connection check.
    if not load(edit.file, edit.before).checks_updates or key == "database.ca_file":
        yield from (f"nothing checks its change of {resource}" for resource in risky)
        return
    for stack in before.keys() & after.keys():
        check = find_update_check(after[stack])
        if before[stack]["Resources"][check] == after[stack]["Resources"][check]:
            yield f"{stack} doesn't run its update check"
        for name in list_unchecked_resources(after[stack]):
            yield f"{name} doesn't wait for the update check"
    refusals = list_refusals(make_edit(edit.before, edit.changes), make_fragile_service())
    if risky and not refusals and key not in NOT_REFUSED:
        yield f"no rule can refuse its change of {risky}"


def find_update_check(template):
    (name,) = (name for name in template["Resources"] if "UpdateCheckEdit" in name)
    return name


def list_unchecked_resources(template):
    check = find_update_check(template)
    return [
        name
        for name, resource in template["Resources"].items()
        if "UpdateCheck" not in name and check not in resource.get("DependsOn", ())
    ]


def list_changes(before, after):
    """``cdk deploy`` leaves a stack alone if it's no longer in the app."""
    for stack in before.keys() & after.keys():
        old, new = before[stack]["Resources"], after[stack]["Resources"]
        for name, resource in (old | new).items():
            sides = [
                side[name].get("Properties", {}) if name in side else None for side in (old, new)
            ]
            if sides[0] != sides[1] and "UpdateCheck" not in name:
                yield Change(stack, name, resource["Type"], *sides)


def is_risky(change):
    """Whether the running tasks, their votes or their history could depend on what changes. Outside
    the deployment stack, everything counts that isn't listed here."""
    if change.old is None or change.type == TASK_DEFINITION:
        return False
    if change.type.startswith("AWS::ApplicationAutoScaling::"):
        return False
    if change.stack.endswith("-deployment"):
        stateful = ("AWS::ECS::Service", "AWS::DynamoDB::Table", "AWS::CodeDeploy::Application")
        return change.type in stateful
    if change.new is None:  # rules for the team's own address ranges and for snapshots can go
        return "CidrIp" not in change.old and change.old.get("Description") != "snapshots"
    properties = {
        key for key in change.old | change.new if change.old.get(key) != change.new.get(key)
    }
    if change.type == "AWS::IAM::Policy":
        return not list_permissions(change.old) <= list_permissions(change.new)
    # A group's inline rules are for clients, and the listener guard covers the listeners' weights.
    if change.type == "AWS::ElasticLoadBalancingV2::Listener":
        return "DefaultActions" in properties
    # CloudFormation changes a rule's description, and the idle timeout, without an interruption.
    if change.type == "AWS::EC2::SecurityGroupIngress":
        properties -= {"Description"}
    if list_other_attributes(change.old) == list_other_attributes(change.new):
        properties -= {"LoadBalancerAttributes"}
    return bool(
        properties - {"Tags", "TargetGroupAttributes", "NatGatewayId", "SecurityGroupIngress"}
    )


def list_other_attributes(balancer):
    """Return a load balancer's attributes, apart from the idle timeout."""
    attributes = balancer.get("LoadBalancerAttributes", ())
    return [item for item in attributes if item["Key"] != "idle_timeout.timeout_seconds"]


def list_permissions(policy):
    return {
        (action, json.dumps(resource))
        for statement in policy["PolicyDocument"]["Statement"]
        for action in as_list(statement["Action"])
        for resource in as_list(statement["Resource"])
    }
