"""Tests the stacks for the ``rolling`` engine: the guard, and the cluster that it can create.

The default guard is named ``keeper``, and guards three existing services (``zk-1`` to ``zk-3``)
with static membership. The variants are a guard named ``one``, for a single service with managed
membership, and one named ``nine``, for nine services with every feature and the longest names. The
``keep`` function is the periodic reconciler.

A template's ``target`` method resolves a reference to a logical ID, and ``granted`` maps a role's
allowed actions to their resources (see ``tests/infra/template.py``).
"""

import json
from collections import Counter
from fnmatch import fnmatch

import pytest

from guard_tests.infra.template import FUNCTION, ROLE, index_guard_functions, load_guard_template
from quorumshift.config.settings import Settings
from tests.docs.blocks import ROOT
from tests.infra.template import Template, as_list, merge_stacks, read_stack_templates
from tests.synthesized import (
    CREATED_ROLLING,
    NINE_SERVICE_GUARD,
    OBSERVES,
    ROLLING,
    SINGLE_SERVICE_GUARD,
    SMALLEST,
    TEAM_TOPIC,
    synthesized,
)

MACHINE, CUSTOM = "AWS::StepFunctions::StateMachine", "AWS::CloudFormation::CustomResource"
ECS = "arn:aws:ecs:us-east-1:123456789012"
SERVICES = [f"{ECS}:service/shared/zk-{number}" for number in (1, 2, 3)]
EVERY_GUARD_SIZE = pytest.mark.parametrize(
    "keys", [{}, SINGLE_SERVICE_GUARD, NINE_SERVICE_GUARD], ids=["3", "1", "9"]
)


def get_function_grants(template, function):
    return template.granted(template.target(index_guard_functions(template)[function]["Role"]))


def render_compact_json(template, value):
    """Return JSON with references resolved and without spaces, which is how AWS measures its
    size."""

    def resolve(node):
        if isinstance(node, list):
            return [resolve(child) for child in node]
        if not isinstance(node, dict):
            return node
        if any(key == "Ref" or key.startswith("Fn::") for key in node):
            return template.text(node)
        return {key: resolve(child) for key, child in node.items()}

    return json.dumps(resolve(value), separators=(",", ":"))


def list_dependencies(template, name):
    """Return the logical IDs of all resources created before this resource, and deleted after
    it."""
    dependencies, todo = set(), [name]
    while todo:
        text = json.dumps(template.resources[todo.pop()])
        new = {other for other in template.resources if f'"{other}"' in text} - dependencies
        dependencies |= new
        todo += new
    return dependencies


@pytest.mark.extended
@EVERY_GUARD_SIZE
def test_guard_for_existing_services_is_one_small_stack_without_ecs_resources(keys):
    (stack,) = read_stack_templates(synthesized(ROLLING, keys)).values()
    kinds = Counter(one["Type"] for one in stack["Resources"].values())
    assert kinds.total() <= 100
    assert kinds[ROLE] <= 15
    foreign = ("ECS", "ElasticLoadBalancingV2", "CodeDeploy", "ApplicationAutoScaling")
    assert [kind for kind in kinds if kind.split("::")[1] in foreign] == []
    assert not kinds["AWS::IAM::Policy"]


def test_default_guard_has_at_most_66_resources_and_9_roles():
    kinds = Counter(one["Type"] for one in load_guard_template().resources.values())
    assert kinds.total() <= 66, kinds
    assert kinds[ROLE] <= 9, kinds


def test_resource_counts_in_the_manual_match_the_guards_template():
    kinds = Counter(one["Type"] for one in load_guard_template().resources.values())
    page = (ROOT / "docs" / "guard" / "before-you-install.md").read_text(encoding="utf-8")
    assert f" {kinds.total()} resources" in page
    assert f" {kinds[FUNCTION]} Lambda functions" in page
    assert f" {kinds[ROLE]} roles" in page


@pytest.mark.extended
@EVERY_GUARD_SIZE
def test_one_permission_lets_each_rule_invoke_its_function(keys):
    template = load_guard_template(keys)
    permissions = template.of("AWS::Lambda::Permission").values()
    (one,) = (each for each in permissions if each["Principal"] == "events.amazonaws.com")
    allowed = template.text(one["SourceArn"]).partition(":rule/")[2]
    rules = [
        rule for name, rule in template.of("AWS::Events::Rule").items() if "Alarms" not in name
    ]
    assert rules
    for rule in rules:
        assert fnmatch(rule["Name"], allowed)
        assert [target["Arn"] for target in rule["Targets"]] == [one["FunctionName"]]


@pytest.mark.extended
def test_the_longest_policies_and_event_patterns_are_within_the_quotas():
    template = load_guard_template(NINE_SERVICE_GUARD)
    roles, rules = template.of(ROLE).values(), template.of("AWS::Events::Rule").values()
    assert max(len(render_compact_json(template, one["Policies"])) for one in roles) <= 10_240
    assert max(len(render_compact_json(template, one["EventPattern"])) for one in rules) <= 2_048


@pytest.mark.extended
def test_optional_functions_and_schedules_are_created_only_when_configured():
    static, managed, largest = (
        load_guard_template(),
        load_guard_template(SINGLE_SERVICE_GUARD),
        load_guard_template(NINE_SERVICE_GUARD),
    )
    assert {"observe", "reconcile", "keep"} <= index_guard_functions(static).keys()
    assert index_guard_functions(managed).keys() - index_guard_functions(static).keys() == {
        "recover"
    }
    more = index_guard_functions(largest).keys() - index_guard_functions(managed).keys()
    assert more == {"start-build", "poll-build", "save-snapshot", "slack"}
    # Only blue/green uses these functions.
    assert not {"before-install", "watchdog", "wake"} & index_guard_functions(largest).keys()
    assert "keeper-handover" in {one["StateMachineName"] for one in static.of(MACHINE).values()}
    assert "one-handover" in {one["StateMachineName"] for one in managed.of(MACHINE).values()}
    schedules = [len(one.of("AWS::Scheduler::Schedule")) for one in (static, largest)]
    assert schedules == [2, 4]  # the reconciler and pings, plus the canary and daily snapshot


@pytest.mark.extended
def test_daily_snapshots_never_expire_in_s3_and_save_snapshot_may_delete_only_those():
    template = load_guard_template(NINE_SERVICE_GUARD)
    rules = template.one("AWS::S3::Bucket")["LifecycleConfiguration"]["Rules"]
    (prefix,) = (rule["Prefix"] for rule in rules if "ExpirationInDays" in rule)
    assert [name.startswith(prefix) for name in ("2027-01-15/a.db", "daily/a")] == [True, False]
    (deletable,) = get_function_grants(template, "save-snapshot")["s3:DeleteObject"]
    assert deletable.endswith("/daily/*")


@pytest.mark.extended
def test_guard_adds_one_ingress_rule_unless_the_functions_security_group_is_adopted():
    """``sg-0123456789abcdef0`` is the tasks' existing security group. The single-service guard sets
    ``adopt.functions_security_group``."""
    template = load_guard_template()
    rule = template.one("AWS::EC2::SecurityGroupIngress")
    assert (rule["GroupId"], rule["FromPort"]) == ("sg-0123456789abcdef0", 2379)
    own = template.target(
        index_guard_functions(template)["observe"]["VpcConfig"]["SecurityGroupIds"][0]
    )
    assert template.target(rule["SourceSecurityGroupId"]) == own
    assert not [
        one
        for one in load_guard_template(SINGLE_SERVICE_GUARD).resources.values()
        if "::EC2::" in one["Type"]
    ]


def test_the_events_of_every_service_reach_the_reconciler():
    template = load_guard_template()
    rules = {one["Name"]: one for one in template.of("AWS::Events::Rule").values()}
    kinds = ("tasks", "service", "deploy-ended", "handover-ended", "retirement", "draining")
    assert rules.keys() == {f"keeper-{one}" for one in kinds}
    assert rules["keeper-retirement"]["EventPattern"] == {
        "source": ["aws.health"],
        "detail": {"eventTypeCode": ["AWS_ECS_TASK_PATCHING_RETIREMENT"]},
    }
    assert json.loads(render_compact_json(template, rules["keeper-draining"]["EventPattern"])) == {
        "source": ["aws.ecs"],
        "detail-type": ["ECS Container Instance State Change"],
        "detail": {"clusterArn": [f"{ECS}:cluster/shared"], "status": ["DRAINING"]},
    }
    instances = get_function_grants(template, "keep")["ecs:DescribeContainerInstances"]
    assert f"{ECS}:container-instance/shared/*" in str(instances)
    groups = rules["keeper-tasks"]["EventPattern"]["detail"]["group"]
    assert groups == ["service:zk-1", "service:zk-2", "service:zk-3"]
    of_services = rules["keeper-service"]["EventPattern"]
    assert "ECS Deployment State Change" in of_services["detail-type"]
    assert [template.text(one) for one in of_services["resources"]] == SERVICES
    targets = {template.target(one["Targets"][0]["Arn"]) for one in rules.values()}
    assert [template.of(FUNCTION)[one]["FunctionName"] for one in targets] == ["keeper-reconcile"]


@pytest.mark.parametrize(
    ("action", "holders"),
    [
        (
            "ecs:UpdateService",
            "make-room create-deployment stop-deployment notify-failed reconcile keep repair "
            "poll-deployment poll-rollback",
        ),
        (
            "ecs:UpdateTaskProtection",
            "poll-deployment poll-rollback reconcile keep repair release-locks",
        ),
        ("states:StartExecution", "reconcile keep repair"),
        ("ecs:StopTask", ""),
        ("application-autoscaling:RegisterScalableTarget", ""),
    ],
)
def test_with_static_membership_only_the_listed_functions_have_each_write_permission(
    action, holders
):
    template = load_guard_template()
    found = {
        name
        for name in index_guard_functions(template)
        if action in get_function_grants(template, name)
    }
    assert found == set(holders.split())


@pytest.mark.slow
def test_observe_only_guard_has_read_only_ecs_access_even_with_managed_membership():
    template = load_guard_template(OBSERVES)
    actions = {
        action
        for name in index_guard_functions(template)
        for action in get_function_grants(template, name)
    }
    assert {action for action in actions if action.startswith(("ecs:", "iam:", "application"))} == {
        *("ecs:DescribeContainerInstances", "ecs:DescribeServices", "ecs:DescribeTaskDefinition"),
        *("ecs:DescribeTasks", "ecs:GetTaskProtection", "ecs:ListServiceDeployments"),
        *("ecs:ListTaskDefinitions", "ecs:ListTasks"),
    }
    assert "recover" not in index_guard_functions(template)


def test_function_permissions_cover_every_service_and_the_evidence_log():
    template = load_guard_template()
    for name, function in index_guard_functions(template).items():
        settings = Settings.read(
            {key: template.text(one) for key, one in function["Environment"]["Variables"].items()}
        )
        assert settings.ecs_services == ("zk-1", "zk-2", "zk-3")
        if name != "release-locks":
            assert get_function_grants(template, name)["ecs:DescribeServices"] == SERVICES
            assert (
                settings.evidence_group
                in get_function_grants(template, name)["logs:GetLogEvents"][0]
            )
    deploys = get_function_grants(template, "create-deployment")
    assert deploys["ecs:UpdateService"] == SERVICES
    assert deploys["ecs:TagResource"] == [f"{ECS}:task-definition/*:*"]
    # The role is adopt.execution_role in tests/testdata/rolling.toml.
    assert deploys["iam:PassRole"] == ["arn:aws:iam::123456789012:role/zk-execution"]


@pytest.mark.extended
@EVERY_GUARD_SIZE
def test_every_function_may_write_to_its_log_and_no_statement_lacks_a_resource(keys):
    template = load_guard_template(keys)
    groups = template.of("AWS::Logs::LogGroup")
    for name, function in index_guard_functions(template).items():
        group = groups[template.target(function["LoggingConfig"]["LogGroup"])]["LogGroupName"]
        assert any(
            f":{group}:*" in one for one in get_function_grants(template, name)["logs:PutLogEvents"]
        )
    assert all(as_list(one["Resource"]) for _, one in template.statements())


@pytest.mark.extended
def test_ping_state_machine_invokes_every_function_but_the_periodic_reconciler():
    template = load_guard_template(NINE_SERVICE_GUARD)
    machines = {one["StateMachineName"]: one for one in template.of(MACHINE).values()}
    pinged = {
        template.target(one) for one in machines["nine-pings"]["DefinitionSubstitutions"].values()
    }
    left = [
        one["FunctionName"] for name, one in template.of(FUNCTION).items() if name not in pinged
    ]
    assert left == ["nine-keep"]


@pytest.mark.extended
@EVERY_GUARD_SIZE
def test_resources_that_can_lock_tasks_are_deleted_before_the_locks_are_released(keys):
    """Deleting the ``VoteLocks`` custom resource releases the locks, so the others depend on it."""
    template = load_guard_template(keys)
    locks = "VoteLocks"
    releases = template.target(template.of(CUSTOM)[locks]["ServiceToken"])
    kept = {releases, template.target(template.of(FUNCTION)[releases]["Role"])}
    kept |= {name for name in template.resources if name.startswith("OwnAlarms")}  # only notifies
    assert "VpcConfig" not in template.of(FUNCTION)[releases]
    kinds = (FUNCTION, MACHINE, "AWS::Events::Rule", "AWS::Scheduler::Schedule")
    roles = {template.target(one["Role"]) for one in template.of(FUNCTION).values()}
    for name in {name for kind in kinds for name in template.of(kind)}.union(roles) - kept:
        assert locks in list_dependencies(template, name), name


@pytest.fixture(scope="module")
def created_cluster():
    """Return the merged templates of a guard that creates its own cluster."""
    return Template(merge_stacks(synthesized(SMALLEST, CREATED_ROLLING)))


@pytest.mark.extended
def test_a_created_cluster_starts_each_new_task_before_it_stops_an_old_one(created_cluster):
    service = created_cluster.one("AWS::ECS::Service")
    deployment = service["DeploymentConfiguration"]
    assert service.get("DeploymentController", {"Type": "ECS"}) == {"Type": "ECS"}
    assert deployment["Strategy"] == "ROLLING"
    assert (deployment["MinimumHealthyPercent"], deployment["MaximumPercent"]) == (100, 200)


@pytest.mark.extended
def test_a_created_cluster_has_cloud_map_and_a_health_check_but_no_load_balancer(created_cluster):
    types = [resource["Type"] for resource in created_cluster.resources.values()]
    definition = created_cluster.one("AWS::ECS::TaskDefinition")
    assert not [name for name in types if "LoadBalancing" in name]
    assert created_cluster.one("AWS::ECS::Service")["ServiceRegistries"]
    assert definition["ContainerDefinitions"][0]["HealthCheck"]


@pytest.mark.extended
def test_a_stack_update_keeps_the_revision_that_a_created_cluster_runs(created_cluster):
    """The service uses its family's latest revision. So before any of the service's properties
    changes, the ``KeepRevision`` resource must make the running revision the latest."""
    service = created_cluster.one("AWS::ECS::Service")
    assert service["TaskDefinition"] == created_cluster.one("AWS::ECS::TaskDefinition")["Family"]

    (keep_id,) = (name for name in created_cluster.of(CUSTOM) if "KeepRevision" in name)
    (service_id,) = created_cluster.of("AWS::ECS::Service")
    (definition_id,) = created_cluster.of("AWS::ECS::TaskDefinition")
    assert keep_id in list_dependencies(created_cluster, service_id)
    assert definition_id in list_dependencies(created_cluster, keep_id)

    watched_properties = created_cluster.of(CUSTOM)[keep_id]["ServiceProperties"]
    assert set(map(str.lower, watched_properties)) == set(map(str.lower, service))


@pytest.mark.extended
def test_a_created_cluster_opens_only_the_services_port_to_its_vpc(created_cluster):
    groups = created_cluster.of("AWS::EC2::SecurityGroup").values()
    rules = [rule for group in groups for rule in group.get("SecurityGroupIngress", ())]
    assert [(rule["CidrIp"], rule["FromPort"]) for rule in rules] == [("10.0.0.0/16", 8080)]


@pytest.mark.extended
def test_an_import_stops_a_created_cluster_from_changing_its_engine():
    """Another engine would remove this export, which CloudFormation refuses while it's imported."""
    stacks = read_stack_templates(synthesized(SMALLEST, CREATED_ROLLING))
    assert "created-service:RollingServiceName" in json.dumps(stacks["created-deployment"])


def test_each_alarm_has_the_same_ok_actions_as_alarm_actions():
    alarms = load_guard_template().of("AWS::CloudWatch::Alarm").values()
    assert {alarm["OKActions"] == alarm["AlarmActions"] for alarm in alarms} == {True}


@pytest.mark.extended
def test_existing_sns_topic_gets_all_notifications_and_is_not_modified():
    template = load_guard_template(TEAM_TOPIC)
    arn = "arn:aws:sns:us-east-1:123456789012:platform-alerts"  # the topic in TEAM_TOPIC
    assert "SNS" not in {one["Type"].split("::")[1] for one in template.resources.values()}
    assert all(name.startswith("SnapshotBucketKey") for name in template.of("AWS::KMS::Key"))
    alarms = template.of("AWS::CloudWatch::Alarm").values()
    assert {template.text(alarm["AlarmActions"][0]) for alarm in alarms} == {arn}
    assert arn in render_compact_json(
        template, index_guard_functions(template)["keep"]["Environment"]
    )
    assert get_function_grants(template, "keep")["sns:Publish"] == [arn]
    for policy in (
        render_compact_json(template, role["Policies"]) for role in template.of(ROLE).values()
    ):
        assert ("sns:Publish" in policy) == (f'aws:sns:topicArn":"{arn}"' in policy)
        assert len(policy) <= 10_240  # IAM's limit for a role's inline policies


@pytest.mark.extended
def test_the_teams_own_alarms_notify_the_topic():
    template = load_guard_template(NINE_SERVICE_GUARD)
    rules = template.of("AWS::Events::Rule").values()
    (rule,) = (rule for rule in rules if rule["Name"] == "nine-own-alarms")
    assert rule["EventPattern"]["detail"] == {
        "alarmName": ["orders-errors"],
        "state": {"value": ["ALARM"]},
    }
    (target,) = rule["Targets"]
    assert template.target(target["Arn"]) in template.of("AWS::SNS::Topic")
    assert "`quorumshift logs --name nine --region us-east-1`" in template.text(
        target["InputTransformer"]["InputTemplate"]
    )
    key = template.target(template.one("AWS::SNS::Topic")["KmsMasterKeyId"])
    for policy in (template.one("AWS::SNS::TopicPolicy"), template.resources[key]):
        assert "events.amazonaws.com" in json.dumps(policy)
