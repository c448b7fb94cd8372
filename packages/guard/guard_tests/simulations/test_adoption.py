"""Tests that ``init --from-service`` adopts rolling services, and that ``doctor`` checks each one.

``account.init`` returns the exit code and stderr. ``main/db-1`` is service ``db-1`` in the ECS
cluster ``main``.

``RollingAccount`` runs etcd (client port 2379, peer port 2380) and passes every check. One name
creates a three-task service at 100/200. Several, such as ``NODES`` (db-1 to db-3), create one
service per node at 0/100, each with its own subnet and volume. ``account.doctor`` returns the
checks by ``GROUP/NAME``, and ``account.groups`` has each security group's inbound rules.
"""
# ruff: noqa: E501 # a case is one line

import re

import pytest

from guard_tests.simulations.accounts import RollingAccount
from guard_tests.simulations.configuration_files import NODES, file, find_failed_checks
from quorumshift.config import load
from tests.cli.accounts import ACCOUNT, BALANCER, BLUE, ECR, NIGHTLY, OTHER, add_scheduled_scaling
from tests.cli.running import run_in_account

__all__ = ["file"]

pytestmark = pytest.mark.extended
TARGET = {"targetGroupArn": BLUE, "containerName": "app", "containerPort": 8080}
SPOT = [{"capacityProvider": "FARGATE_SPOT", "weight": 1}]


def put_behind_load_balancer(kind, *targets):
    def change(account):
        account.balancer = BALANCER.replace("/app/", f"/{kind}/")
        account.services["ledger"]["loadBalancers"] = [*targets]

    return change


def move_to_ec2(account):
    account.services["ledger"]["launchType"] = "EC2"
    account.definitions["ledger"] |= {"cpu": "300", "memory": "700"}
    del account.definitions["ledger"]["executionRoleArn"]


@pytest.mark.parametrize(
    ("change", "port"),
    [
        (put_behind_load_balancer("none"), 2379),  # without a target group, the port is etcd's
        (put_behind_load_balancer("app", TARGET), 8080),
        (put_behind_load_balancer("net", TARGET | {"containerPort": 2379}), 2379),
        (
            put_behind_load_balancer(
                "net", TARGET | {"containerPort": 2380}, TARGET | {"targetGroupArn": OTHER}
            ),
            2379,
        ),
        (move_to_ec2, 2379),
    ],
)
def test_single_service_is_adopted_unchanged_and_passes_doctor(file, change, port):
    change(account := RollingAccount("ledger"))
    assert account.init(file, "main/ledger") == (0, "")
    drafted, checks = load(file), account.doctor(file)
    assert (drafted.deployment.engine, drafted.adopt.service) == ("rolling", True)
    assert (drafted.ecs_services, drafted.service.port) == (("ledger",), port)
    assert (find_failed_checks(checks), checks["deployment/percentages"]["state"]) == ({}, "ok")
    # Only blue/green checks would mention these.
    assert not re.findall(r"(?i)balancer|listener|target group|hook|codedeploy", str(checks))


@pytest.mark.parametrize(
    ("which", "said"),
    [
        (["main/db-1,db-2, db-3"], ""),
        (["main/db-1", "main/db-2,main/db-3", "db-2"], ""),
        (["main/db-2"], "same image (db-1 and db-3). Remove any that are not part"),
    ],
)
def test_init_adopts_per_node_services_that_are_listed_or_share_an_image(file, which, said):
    account = RollingAccount(*NODES)
    account.add("web", desiredCount=1)
    account.app_of("web")["image"] = f"{ECR}/ledger:web"
    account.add("staging")  # the same image, but three tasks, so it isn't a node
    account.definitions["db-3"]["taskRoleArn"] = role = f"arn:aws:iam::{ACCOUNT}:role/third"
    code, printed = account.init(file, *which)
    assert code == 0
    assert printed.count("to do") == bool(said)
    assert said in printed
    drafted, checks = load(file), account.doctor(file)
    assert (drafted.service.name, drafted.ecs_services) == ("db", NODES)
    assert (len(drafted.adopt.private_subnets), drafted.adopt.other_roles) == (3, (role,))
    assert find_failed_checks(checks) == {}
    assert {checks[f"service/service ({one})"]["state"] for one in NODES} == {"ok"}
    assert {checks[one]["state"] for one in ("network/zones", "network/tasks ↔ tasks")} == {"ok"}


def test_init_mentions_an_unlisted_service_with_the_same_image(file):
    said = RollingAccount(*NODES, "db-4").init(file, "main/db-1,db-2,db-3")[1]
    assert "same image (db-4). Add any that are part" in said
    assert load(file).ecs_services == NODES


def edit_second_service(**overrides):
    return lambda account: account.services["db-2"].update(overrides)


def test_doctor_and_init_handle_a_node_with_its_own_security_group(file):
    account, group, other = RollingAccount(*NODES), "sg-" + "c" * 8, file.with_name("other.toml")
    account.init(file, "main/db-1,db-2,db-3")
    account.groups[group] = []
    account.network_of("db-2")["securityGroups"] = [group]
    found = find_failed_checks(account.doctor(file))
    assert f"2380 blocked inbound on {group}" in found.pop("network/tasks ↔ tasks (db-2)")
    assert (
        f'add "{group}" to adopt.other_security_groups' in found["network/functions → tasks (db-2)"]
    )
    account.groups[group] = [account.inbound]
    assert account.init(other, "main/db-1,db-2,db-3") == (0, "")
    assert (load(other).adopt.other_security_groups, find_failed_checks(account.doctor(other))) == (
        (group,),
        {},
    )


def test_missing_port_mapping_is_only_a_warning_with_host_networking(file):
    account = RollingAccount(*NODES)
    account.init(file, "main/db-1,db-2,db-3")
    account.definitions["db-2"]["networkMode"] = "host"
    account.app_of("db-2")["portMappings"] = [{"containerPort": 4180}]
    assert account.doctor(file)["Raft/server (db-2)"]["seen"].startswith("WARNING")


@pytest.mark.parametrize(
    ("needs", "state"), [("aws:RequestedRegion", "ok"), ("aws:SourceVpc", "skip")]
)
def test_conditional_service_control_policy_does_not_fail_the_role_check(file, needs, state):
    # The policy denies requests without the key `needs`. `doctor` supplies a region, but no VPC.
    def simulate(ActionNames, ContextEntries, **_):
        allowed = any(one["ContextKeyName"] == needs for one in ContextEntries)
        result = {
            "EvalActionName": ActionNames[0],
            "EvalDecision": "allowed" if allowed else "explicitDeny",
        }
        result["OrganizationsDecisionDetail"] = {"AllowedByOrganizations": allowed}
        return {"EvaluationResults": [result]}

    account = RollingAccount(*NODES)
    answers = account._answers() | {"simulate_principal_policy": simulate}
    account._answers = lambda: answers
    account.init(file, "main/db-1,db-2,db-3")
    assert account.doctor(file)["roles/execution role may start tasks"]["state"] == state


# fmt: off
BLOCKING_PROBLEMS = {
    # the change, init's message and exit code, the failing check and its message
    "two tasks": (edit_second_service(desiredCount=2), "db-2 cannot be adopted together with other services because its desired count is 2", 2, "deployment/tasks (db-2)", "desired count to 1"),
    "a daemon": (edit_second_service(schedulingStrategy="DAEMON"), "db-2 cannot be adopted: it uses the DAEMON scheduling", 2, "deployment/scheduling (db-2)", "daemon"),
    "no network": (lambda a: a.definitions["db-2"].update(networkMode="none"), "db-2 cannot be adopted: it uses the none network mode", 2, "service/task definition (db-2)", "none"),
    "CodeDeploy": (edit_second_service(deploymentController={"type": "CODE_DEPLOY"}), "db-2 cannot be adopted", 2, "service/controller (db-2)", 'engine = "codedeploy"'),
    "blue/green": (edit_second_service(deploymentConfiguration={"strategy": "CANARY"}), "db-2 cannot be adopted", 2, "deployment/strategy (db-2)", 'engine = "ecs"'),
    "in another cluster": (lambda a: a.services.pop("db-2"), "db-2 was not found in ECS cluster main", 2, "service/service (db-2)", "the same ECS cluster"),
    "the usual percentages": (edit_second_service(deploymentConfiguration={}), "db-2: minimumHealthyPercent 100 and maximumPercent 200", 0, "deployment/percentages (db-2)", "to 0 and maximumPercent to 100"),
    "no volume": (lambda a: a.definitions["db-2"].pop("volumes"), "", 0, "deployment/disk (db-2)", "can lose committed writes"),
    "another container": (lambda a: a.app_of("db-2").update(name="db"), "", 0, "service/container (db-2)", "cluster.other_containers"),
    "another server": (lambda a: a.app_of("db-2").update(portMappings=[{"containerPort": 2181}]), "", 0, "Raft/server (db-2)", "(2181) don't include etcd port 2379"),
    "two on Spot": (lambda a: [a.services[one].update(capacityProviderStrategy=SPOT) for one in NODES[1:]], "", 0, "voters/Spot", "db-2, db-3"),
    "scaled to zero": (lambda a: add_scheduled_scaling(a, NIGHTLY, MaxCapacity=0), "", 0, "voters/scheduled scaling", "each node's service needs 1 task"),
}
# fmt: on


@pytest.mark.parametrize("what", BLOCKING_PROBLEMS)
def test_init_and_doctor_report_each_problem_that_blocks_adoption(file, what):
    change, says, code, check, words = BLOCKING_PROBLEMS[what]
    account, other = RollingAccount(*NODES), file.with_name("other.toml")
    account.cluster["capacityProviders"].append("FARGATE_SPOT")
    account.init(file, "main/db-1,db-2,db-3")
    change(account)
    ended, said = account.init(other, "main/db-1,db-2,db-3")
    assert ended == code, said
    assert other.exists() == (not code), said
    assert says in said, said
    found = find_failed_checks(account.doctor(file))
    assert found.keys() == {check}
    assert words in found[check]


@pytest.mark.parametrize(
    ("which", "says"),
    [
        ("main/db-1,other/db-2", "other/db-2 and main/db-1 are in different ECS clusters"),
        ("db-1,main/db-2", "invalid service 'db-1'. Use CLUSTER/SERVICE"),
        (",", "invalid service ','. Use CLUSTER/SERVICE"),
    ],
)
def test_init_rejects_services_that_are_not_in_one_named_ecs_cluster(file, which, says):
    code, said = RollingAccount(*NODES).init(file, which)
    assert code == 2
    assert says in said
    assert not file.exists()


def test_doctor_only_warns_about_a_missing_volume_for_an_unknown_server(file):
    account = RollingAccount(*NODES)
    del account.definitions["db-3"]["volumes"]
    account.init(file, "main/db-1")
    file.write_text(file.read_text().replace('"etcd"', '"http"').replace("snapshot_days", "# "))
    code, page, _ = run_in_account(account, file, "doctor")
    assert code == 0
    assert "SKIP disk (db-3): WARNING: there is no persistent volume" in page
    assert "db-handover" not in page  # a state machine that static membership does without


def test_init_collects_the_deployment_alarms_of_every_service(file):
    """The alarms don't exist, so ``doctor`` lists all the configured ones as missing."""
    account = RollingAccount(*NODES)
    for name, alarms in zip(NODES, ("abc", "cd", "e"), strict=True):
        watching = {"alarmNames": [*alarms], "enable": True, "rollback": True}
        account.services[name]["deploymentConfiguration"]["alarms"] = watching
    assert account.init(file, "main/db-1,db-2,db-3") == (0, "")
    assert (
        "alarm not found: a, b, c, d, e"
        in find_failed_checks(account.doctor(file))["deployment/alarms"]
    )


@pytest.mark.parametrize("names", [NODES, ("ledger",)])
@pytest.mark.parametrize(("image", "port"), [("mongo:8.0", 27017), ("rabbitmq:4.1", 5672)])
def test_an_unknown_server_is_not_taken_for_etcd(file, names, image, port):
    account = RollingAccount(*names)
    for name in names:
        account.app_of(name).update(image=image, portMappings=[{"containerPort": port}])
    code, _ = account.init(file, f"main/{','.join(names)}")
    assert (code, load(file).raft.dialect) == (0, "declared")
    assert "etcd" not in str(account.doctor(file))


@pytest.mark.parametrize(("image", "port"), [("hashicorp/consul", 8500), ("hashicorp/vault", 8200)])
def test_init_warns_about_percentages_that_would_add_too_many_voters(file, image, port):
    account = RollingAccount("ledger")
    account.app_of("ledger").update(image=f"{image}:1.21.4", portMappings=[{"containerPort": port}])
    # These servers promote new nodes automatically. 134% of three tasks allows only one extra.
    fix = "set minimumHealthyPercent to 100 and maximumPercent to 134"
    assert fix in account.init(file, "main/ledger")[1]
    account.percentages("ledger", 100, 134)
    assert "Percent" not in account.init(file.with_name("mended.toml"), "main/ledger")[1]


def test_containers_may_be_named_after_their_nodes(file):
    account = RollingAccount(*NODES)
    for number, name in enumerate(NODES, 1):
        account.app_of(name)["name"] = f"etcd{number}"
    assert account.init(file, "main/db-1,db-2,db-3") == (0, "")
    assert load(file).cluster.other_containers == ("etcd2", "etcd3")
    checks = account.doctor(file)
    assert (find_failed_checks(checks), checks["images/image is allowed"]["state"]) == ({}, "ok")


def make_tags_mutable(account):
    account._repository = lambda **_: {"repositories": [{"repositoryUri": f"{ECR}/ledger"}]}


def edit_every_container(**overrides):
    return lambda account: [account.app_of(name).update(overrides) for name in NODES]


# fmt: off
HARMLESS = {
    # change, the check, and whether it warns
    "no capacity provider": (lambda a: a.cluster.update(capacityProviders=[]), "service/capacity providers", False),
    "an official tag": (edit_every_container(image="bitnami/etcd:3.5"), "images/image is allowed", False),
    "no tag": (edit_every_container(image="registry.example.com:5000/etcd"), "images/image is allowed", False),
    "mutable tags": (make_tags_mutable, "images/tags", True),
    "a short stop timeout": (edit_every_container(stopTimeout=2), "service/stop timeout", True),
    "a plain password": (edit_every_container(environment=[{"name": "DB_PASSWORD", "value": "hunter2"}]), "service/secrets", True),
    "an old platform": (lambda a: [one.update(platformVersion="1.3.0") for one in (a.live, *a.services.values())], "service/platform version", True),
}
# fmt: on


@pytest.mark.parametrize("what", HARMLESS)
def test_settings_that_do_not_risk_the_quorum_do_not_fail_doctor(file, what):
    change, name, warns = HARMLESS[what]
    change(account := RollingAccount(*NODES))
    account.init(file, "main/db-1,db-2,db-3")
    checks = account.doctor(file)
    assert find_failed_checks(checks) == {}
    found = checks[name]
    assert found["seen"].startswith("WARNING") if warns else found["state"] == "ok"


def test_doctor_prints_the_security_group_rule_that_opens_a_blocked_peer_port(tmp_path):
    account, file = RollingAccount("db-1", "db-2", "db-3"), tmp_path / "quorumshift.toml"
    assert run_in_account(account, file, "init", "--from-service", "main/db-1")[0] == 0
    account.groups[group := "sg-" + "a" * 8] = []
    page = run_in_account(account, file, "doctor")[1]
    rule = f"--group-id {group} --protocol tcp --port 2380 --source-group {group}\n"
    assert page.count(f"aws ec2 authorize-security-group-ingress {rule}") == 1
    assert f'referenced_security_group_id = "{group}"' in page


@pytest.mark.parametrize("names", [("db",), NODES], ids=len)
@pytest.mark.parametrize(
    "image", ["etcd", "zookeeper", "nats", "vault", "consul", "nomad", "rabbitmq", "acme/ledger"]
)
def test_init_writes_a_valid_configuration_for_each_server_image(image, names, file):
    account = RollingAccount(*names)
    for name in names:
        account.app_of(name).update(image=f"{image}:1", portMappings=[])
    assert account.init(file, f"main/{','.join(names)}")[0] == 0
    assert load(file).ecs_services == names


@pytest.mark.parametrize(
    ("container", "is_static"),
    [
        ({"environment": [{"name": "ETCD_INITIAL_CLUSTER", "value": "a=http://a:2380"}]}, True),
        ({"command": ["etcd", "--initial-cluster", "a=http://a:2380"]}, True),
        ({"image": "zookeeper:3.9", "environment": [{"name": "ZOO_SERVERS", "value": "a"}]}, True),
        # This list is computed when the task starts.
        ({"command": ["sh", "-c", "etcd --initial-cluster=$(members)"]}, False),
        ({"command": ["etcd", "--initial-cluster-state", "existing"]}, False),  # another flag
    ],
)
def test_static_member_list_in_a_shared_service_is_flagged_unless_declared_managed(
    file, container, is_static
):
    account = RollingAccount("db")
    account.app_of("db").update(container)
    assert ("suggests static membership" in account.init(file, "main/db")[1]) is is_static
    assert ("Raft/membership" in find_failed_checks(account.doctor(file))) is is_static
    file.write_text(f'{file.read_text()}\n[cluster]\nmembership = "managed"\n')
    assert "Raft/membership" not in account.doctor(file)


@pytest.mark.parametrize("trigger", ["deploymentCircuitBreaker", "alarms"])
def test_doctor_fails_if_ecs_would_roll_back_an_irreversible_upgrade(file, trigger):
    def warned():
        return [name for name in account.doctor(file) if "ECS's rollback" in name]

    account = RollingAccount(*NODES)
    for name, rollback in (("db-2", True), ("db-3", False)):
        deployments = account.services[name]["deploymentConfiguration"]
        deployments[trigger] = {"enable": True, "rollback": rollback}
        deployments[trigger] |= {"alarmNames": []} if trigger == "alarms" else {}
    account.init(file, "main/db-1,db-2,db-3")
    assert warned() == []
    file.write_text(file.read_text().replace("[deployment]", "[deployment]\nirreversible = true"))
    assert warned() == ["deployment/ECS's rollback (db-2)"]
    assert set(warned()) <= set(find_failed_checks(account.doctor(file)))
