"""Test steps that run CLI commands against a live rehearsal with the rolling engine.

``stage.run(4, "resume")`` runs ``quorumshift resume``, asserts exit code 4, and returns stdout and
stderr. The cluster starts on revision 2. See ``tests/rehearsal/commands/stage.py``.
"""

import json
import re

from awsstage.core.world import REGION
from awsstage.testing.service import until
from quorumshift.config import load
from quorumshift.config.settings import evidence_group
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.releases import VERSION
from quorumshift_rehearsal.rolling.shapes import get_alarm_name
from tests.docs.blocks import is_excerpt, parse_console_block
from tests.docs.playground_names import CLUSTER, GUARD
from tests.docs.sample_output import INSTALLS, LIST
from tests.rehearsal.action.action_runner import Runner
from tests.rehearsal.commands.stage import Stage, Step

TIMEOUT_SECONDS = 240.0


def wait_for_locked_voters(stage: Stage) -> list[dict]:
    """Return the nodes once they are three locked voters."""

    def at_rest():
        current_nodes = stage.json(0, "status")["nodes"]
        locked = [
            node["standing"] == "voter" and node["lockedUntil"] is not None
            for node in current_nodes
        ]
        return current_nodes if locked == [True] * 3 else None

    return until(at_rest, TIMEOUT_SECONDS)


def get_running_revisions(stage: Stage) -> set[str]:
    return {node["revision"].rpartition(":")[2] for node in wait_for_locked_voters(stage)}


def set_alarm(stage: Stage, state: str) -> None:
    name = get_alarm_name(load(stage.described))
    stage.client("cloudwatch").set_alarm_state(AlarmName=name, StateValue=state, StateReason="test")


def start_held_deployment(stage: Stage, revision: int) -> None:
    """Deploy directly through ECS, and fire an alarm so that the guard holds the deployment.

    The alarm fires only once the guard tracks the deployment. An earlier alarm would count against
    the running version, and must not block a move away from it.
    """
    configuration, ecs = load(stage.described), stage.client("ecs")
    for service in configuration.ecs_services:
        ecs.update_service(
            cluster=configuration.names.cluster,
            service=service,
            taskDefinition=f"{service}:{revision}",
        )

    def is_followed():
        execution = stage.json(0, "status")["execution"]
        return execution and execution["deployment"]

    until(is_followed, TIMEOUT_SECONDS)
    set_alarm(stage, "ALARM")

    def is_held():
        status = stage.json(0, "status")
        return status["hold"] and not status["execution"]

    until(is_held, TIMEOUT_SECONDS)
    set_alarm(stage, "OK")


def while_nothing_runs(stage: Stage) -> None:
    """With no deployment in progress, the commands report a healthy, idle cluster."""
    assert get_running_revisions(stage) == {"2"}
    stdout, _ = stage.run(0, "status")
    assert "deployment none in progress" in stdout
    assert stage.run(0, "verify")[0].startswith("Healthy")
    leader = next(node["address"] for node in wait_for_locked_voters(stage) if node["leads"])
    order = [node["address"] for node in stage.json(0, "plan")["order"]]
    assert leader in order[1:]  # the first new node takes the leadership over, for its bake
    assert "minimum fault tolerance" in " ".join(
        stage.run(0, "deploy", "--dry-run", "--every-node")[1].split()
    )
    assert stage.json(0, "watch")["nodeByNode"]["replaced"] == 3
    stage.run(0, "report", "-o", str(stage.folder / "page.html"))
    assert "no deployment is held" in stage.run(4, "resume", "--yes")[1]
    stage.run(0, "resume", "--accept-cluster", "--yes")
    assert stage.run(0, "verify")[0].startswith("Healthy")
    aws_options = ("--region", REGION, "--profile", "stage", "--debug")
    assert stage.json(0, "wait", *aws_options, "--timeout", "5m", "--skip-queue", "true") == {
        "unchanged": True
    }


def a_held_deployment_is_stopped(stage: Stage) -> None:
    start_held_deployment(stage, 1)
    assert "`quorumshift resume` to continue" in " ".join(stage.run(0, "status")[0].split())
    assert "ECS would stop the old voters" in " ".join(
        stage.run(4, "uninstall", "--yes")[0].split()
    )
    assert stage.run(3, "stop")[0].startswith("Restored")
    assert get_running_revisions(stage) == {"2"}


def a_held_deployment_is_resumed(stage: Stage) -> None:
    start_held_deployment(stage, 1)
    with stage.on_a_terminal("no\n"):
        _, stderr = stage.run(4, "resume", "--no-wait", "--web", "--override-freeze", "urgent")
    assert "is held: an alarm fired" in stderr
    why = ("--reason", "a false alarm", "--initiator", "ada")
    aws_options = ("--region", REGION, "--profile", "stage", "--debug")
    done = stage.json(0, "resume", "--yes", "--wait", "--timeout", "10m", *why, *aws_options)
    assert done["request"]["description"].endswith("a false alarm")
    assert get_running_revisions(stage) == {"1"}


def a_rollback_is_approved(stage: Stage) -> None:
    stage.run(0, "rollback", "--yes", "--no-bake", "--approval", "--wait-until", "approval")
    assert "next, the first node is replaced" in stage.run(0, "approve")[0]
    assert stage.json(0, "watch")["request"]["skipBake"]
    assert get_running_revisions(stage) == {"2"}


def the_leader_is_replaced(stage: Stage) -> None:
    before = wait_for_locked_voters(stage)
    (leader,) = (node for node in before if node["leads"])
    assert stage.run(0, "replace", leader["stableName"], "--yes")[0].startswith("Replaced.")
    stayed = {node["task"] for node in before} & {
        node["task"] for node in wait_for_locked_voters(stage)
    }
    assert stayed == {node["task"] for node in before if node is not leader}


def the_action_deploys(stage: Stage) -> None:
    (machine,) = (
        state_machine["stateMachineArn"]
        for state_machine in stage.client("stepfunctions").list_state_machines()["stateMachines"]
        if state_machine["name"].endswith("-deploy")
    )
    runner = Runner(stage.folder, stage)  # it reads only the endpoint
    with runner.start(machine, **{"task-definition": "current"}) as step:
        assert step.wait(TIMEOUT_SECONDS) == 0, runner.told
    assert runner.outputs["ending"] == "deployed"
    assert "can be replaced safely" in runner.told or "is not a cluster member" in runner.told
    assert len(re.findall(r"\| (?:sample-\d/)?[0-9a-f]{6,} \| pass \|", runner.summary)) == 3


def get_protection_by_task(stage: Stage) -> dict[str, bool]:
    ecs, cluster = stage.client("ecs"), load(stage.described).names.cluster
    tasks = ecs.list_tasks(cluster=cluster)["taskArns"]
    protections = ecs.get_task_protection(cluster=cluster, tasks=tasks)["protectedTasks"]
    return {protection["taskArn"]: protection["protectionEnabled"] for protection in protections}


def the_operator_overrules(stage: Stage) -> None:
    """``unlock``, ``pause`` and ``resume --skip`` override the guard, and ``history`` lists the
    actions."""
    aws_options = ("--region", REGION, "--profile", "stage", "--debug")
    why = ("--reason", "it hangs (again)", "--initiator", "ada")
    with stage.on_a_terminal("no\n"):
        assert "Too few nodes remain for a quorum" in stage.run(4, "unlock", "--all")[1]
    node = wait_for_locked_voters(stage)[0]
    done = stage.json(0, "unlock", node["stableName"], "--for", "2h", "--yes", *why, *aws_options)
    assert done["released"] == [node["task"]]
    free = [
        arn_suffix(task)
        for task, is_locked in get_protection_by_task(stage).items()
        if not is_locked
    ]
    assert free == [arn_suffix(node["task"])]
    first = " ".join(stage.run(0, "status")[0].partition("\nquorum")[0].split())
    assert re.fullmatch(
        r"env staging unlocked ada unlocked \S+ until .* UTC: it hangs \(again\)\.", first
    )
    stage.run(0, "resume")
    assert len(wait_for_locked_voters(stage)) == 3

    stage.run(0, "deploy", "--yes", "--no-wait")
    until(lambda: (stage.json(0, "status")["execution"] or {}).get("deployment"), TIMEOUT_SECONDS)
    stage.json(0, "pause", *why, *aws_options)
    assert "If you skip the baking rule" in stage.run(0, "resume", "--skip", "baking", "--yes")[1]
    until(lambda: "paused: Paused by ada" in stage.run(0, "status")[0], TIMEOUT_SECONDS)
    stage.run(0, "resume")
    assert stage.json(0, "watch")["ending"] == "deployed"
    logged = {
        entry["action"]
        for entry in json.loads(stage.run(0, "history", "--actions", "--output", "json")[0])
    }
    assert {"pause", "unlock", "lock", "release", "message"} <= logged


COMMANDS_WITH_GUARD_OPTION = (
    *("doctor", "uninstall --yes", "deploy --yes --image v1", "status", "watch", "wait -- true"),
    *("report", "approve", "reject", "verify", "stop", "pause", "unlock --all --yes", "resume"),
    *("rollback --yes", "replace node --yes", "recover", "history", "plan", "logs"),
    "probe protected --yes",
)


def no_file_is_needed_on_call(stage: Stage) -> None:
    """``list``, ``--name`` and its alias ``--guard`` work without a configuration file."""
    configuration, voters = load(stage.described), wait_for_locked_voters(stage)
    aws_options = ("--region", REGION, "--profile", "stage", "--debug")
    listing, name = stage.json(0, "list", *aws_options), configuration.service.name
    (guard,) = listing["guards"]
    assert (guard["guard"], guard["services"]) == (name, [*configuration.ecs_services])
    assert (guard["quorum"], guard["healthy"], guard["phase"]) == (True, 3, "idle")
    assert (guard["release"], listing["unguarded"]) == (VERSION, [])
    printed = stage.run(0, "list")[0]
    here = {GUARD: "sample", CLUSTER: "sample-cluster"}
    assert printed.split() == [
        here.get(word, word) for word in parse_console_block(LIST)[0][1].split()
    ]
    by_name = stage.json(0, "status", "--guard", name)["nodes"]
    assert [node["task"] for node in by_name] == [node["task"] for node in voters]
    assert stage.run(0, "status")[1] == "", "the file is what is installed"
    for verb, *rest in map(str.split, COMMANDS_WITH_GUARD_OPTION):
        for option in ("--name", "--guard"):
            assert "no guard named 'nobody'" in stage.run(2, verb, option, "nobody", *rest)[1]


def the_guard_is_removed_and_installed_again(stage: Stage) -> None:
    configuration, before = load(stage.described), get_protection_by_task(stage)
    (stage.folder / "python").mkdir()
    aws_options = ("--region", REGION, "--profile", "stage", "--debug")
    install = ("install", "--libraries", str(stage.folder))

    def guard_functions():
        functions = stage.client("lambda").list_functions()["Functions"]
        names = configuration.names
        in_other_stacks = {
            f"{names.root}-check-network-update",
            f"{names.root}-check-service-update",
            names.function("KeepRevision"),
        }
        return sorted({function["FunctionName"] for function in functions} - in_other_stacks)

    def left():
        buckets = [bucket["Name"] for bucket in stage.client("s3").list_buckets()["Buckets"]]
        return [bucket for bucket in buckets if "-guard-" in bucket] + guard_functions()

    policy = stage.run(0, "policy", "on-call", *aws_options)[0]
    assert all(f"/{name}" in policy for name in configuration.ecs_services)
    for option in ("--name", "--guard"):
        assert stage.run(0, "policy", "on-call", option, configuration.names.root)[0] == policy
    assert "part 2 of" in stage.run(0, "policy", "install", "--part", "2")[1]
    uninstall = ("uninstall", "--keep-service")
    assert stage.json(0, *uninstall, "--dry-run", *aws_options)["ending"] == "previewed"
    with stage.on_a_terminal("no\n"):
        assert "This deletes the stack" in stage.run(4, *uninstall)[1]
    assert get_protection_by_task(stage) == dict.fromkeys(before, True)
    assert stage.run(0, *uninstall, "--yes", "--verbose")[0].startswith("Removed the guard")
    assert (get_protection_by_task(stage), left()) == (dict.fromkeys(before, False), [])
    (unguarded,) = stage.json(0, "list")["unguarded"]
    assert unguarded["services"] == [*configuration.ecs_services]
    assert "so it loses quorum" in " ".join(stage.run(1, "plan")[0].split())

    planned = stage.json(0, *install, "--dry-run", *aws_options)
    assert {change["action"] for change in planned["changes"]} >= {"add"}
    assert guard_functions() == []  # the preview's packages stay, because a colleague may need them
    taken = {"logGroupName": configuration.names.shared_logs}
    stage.client("logs").create_log_group(**taken)
    why = stage.run(1, *install, "--yes")[1].splitlines()[-1]
    assert re.search(
        r"SharedLogs\w+ \(AWS::Logs::LogGroup\) failed: .*exists.* The stack was deleted", why
    )
    assert guard_functions() == []
    stage.client("logs").delete_log_group(**taken)
    stage.client("logs").create_log_group(logGroupName=evidence_group(configuration.names.store))
    printed = stage.run(0, *install, "--yes", "--skip-check", "server")[0]
    assert [is_excerpt(parse_console_block(block)[0][1], printed) for block in INSTALLS] == [
        True,
        True,
    ]
    assert get_protection_by_task(stage) == dict.fromkeys(before, True)

    assert stage.json(0, *install, "--yes")["ending"] == "unchanged"
    changed = stage.folder / "changed.toml"
    text = stage.described.read_text()
    changed.write_text(re.sub(r"node_minutes = \d+", "node_minutes = 77", text))
    done = stage.json(0, *install, "--yes", "--force", "--verbose", "--config", str(changed))
    assert {change["action"] for change in done["changes"]} == {"modify"}
    assert {key: change["to"] for key, change in done["keys"].items()} == {
        "deployment.node_minutes": 77
    }
    assert get_protection_by_task(stage) == dict.fromkeys(before, True)


STEPS = (
    Step(
        while_nothing_runs,
        uses=(
            "deploy --every-node",
            "resume --accept-cluster",
            "wait --skip-queue --timeout --config --region --profile --debug --output",
        ),
    ),
    Step(a_held_deployment_is_stopped),
    Step(
        a_held_deployment_is_resumed,
        uses=(
            "resume --reason --initiator --override-freeze --yes --wait --no-wait --timeout --web",
            "resume --config --region --profile --debug --output",
        ),
    ),
    Step(
        a_rollback_is_approved, uses=("rollback --no-bake",), needs=(a_held_deployment_is_resumed,)
    ),
    Step(the_action_deploys),
    Step(
        the_operator_overrules,
        uses=(
            "unlock --all --for --reason --initiator --yes",
            "unlock --config --region --profile --debug --output",
            "pause --reason --initiator --config --region --profile --debug --output",
            "resume --skip",
            "history --actions",
        ),
    ),
    Step(
        no_file_is_needed_on_call,
        uses=(
            "list --region --profile --debug --output",
            *(f"{line.split()[0]} --name --guard" for line in COMMANDS_WITH_GUARD_OPTION),
        ),
    ),
    Step(
        the_guard_is_removed_and_installed_again,
        uses=(
            "install --dry-run --yes --libraries --config --region --profile --debug --output",
            "install --skip-check --force --verbose",
            "uninstall --verbose --keep-service",
            "policy --part --config --name --guard --region --profile --debug",
            "uninstall --dry-run --yes --config --region --profile --debug --output",
        ),
    ),
    # Last, because it may leave two voters in one zone. ECS moves one of them once the locks go.
    Step(the_leader_is_replaced),
)
