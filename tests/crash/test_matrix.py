"""Runs the crash matrix: simulated blue/green deployments with injected faults.

It tries every call fault, external fault and outage on its own, and 2,000 random schedules (``make
soak`` runs 100,000). The other tests cover specific races, and the matrix itself.

``faults.py`` explains the schedules. For example, ``task@70#3 outage:ecs@72+400 slow@251`` loses
task 3 (blue tasks come first) at second 70, takes ECS down at second 72 for 400 seconds, and delays
call number 251. ``plain`` records a fault-free run, and ``run(schedule, size)`` deploys a service
with ``size`` tasks. In its result, ``ends["deploy/one"]`` is the first execution's final state, and
``wrong`` lists invariant violations, such as a lost quorum, incomplete cleanup or a false
notification.

``stop:deploy`` aborts the execution, and ``stop:deployment`` is an operator's rollback. ``freeze``
makes a voter unresponsive, and ``reused`` loses a task whose replacement gets its address. ``skip``
and ``replace`` start a second execution that yields to or replaces the first. With ``ecs:early``, a
rollback stops green before its hook, and ``again`` retries hooks in a Lambda outage.
"""

import gc
import weakref
from collections.abc import Callable, Iterator

import pytest

from quorumshift.function_specs import FUNCTIONS
from quorumshift_rehearsal import CODEDEPLOY, ECS
from tests.crash import campaign
from tests.crash.__main__ import main
from tests.crash.by_ecs import BY_ECS
from tests.crash.campaign import (
    DRAINING,
    Tally,
    known_run,
    of_calls,
    of_deeds,
    of_outages,
    of_paths,
    plain,
    run,
    struck,
    tally,
    tally_of_seeds,
)
from tests.crash.faults import Schedule, read, tell
from tests.crash.recording import LATENCY, Call
from tests.crash.scripted import BLUE
from tests.crash.service import BOOTS_SECONDS
from tests.crash.verdict import Wrong, judge
from tests.crash.world import BEGAN, Ran, World

pytestmark = pytest.mark.extended

SCHEDULES = 2000
PARTS = 20
SINGLES: dict[str, Callable[[], Iterator[Schedule]]] = {
    "calls": of_calls,
    "paths": of_paths,
    "deeds": of_deeds,
    "outages": of_outages,
}
RecordProperty = Callable[[str, object], None]


def assert_no_violations(results: Tally, kind: str, record_property: RecordProperty) -> None:
    """Also record the run counts, for the summary that ``tests/common_settings.py`` prints."""
    record_property("crash", (kind, dict(results.ends)))
    assert not results.wrong, "\n".join(results.wrong)


@pytest.mark.parametrize("size", [3, 4, 5])
def test_fault_free_deployment_succeeds_and_cleans_up(size: int) -> None:
    """``plain`` itself asserts that the deployment succeeds and violates no invariant."""
    assert len(plain(size).calls) > 300


def test_matrix_injects_faults_into_every_lambda_function_not_tested_elsewhere() -> None:
    """A function that runs rarely, like the periodic reconciler, can drop out of the matrix
    unnoticed.

    Only an operator invokes ``Recover`` (``tests/usecases/recovery/test_recover.py``), and
    ``SaveSnapshot`` needs snapshots to be enabled (``tests/servers/etcd/test_snapshots.py``). The
    last two need a pre-deploy step, and are tested in ``tests/workflows``.
    """
    assert struck() == set(FUNCTIONS) - {
        "Recover",
        "SaveSnapshot",
        "RunPreDeploy",
        "RunCommandStep",
    }


def test_deployment_succeeds_if_a_voter_is_lost_while_blue_is_terminating() -> None:
    """An operator's protection keeps one blue task running. No reverse handover may lock that task
    and try to move the votes back to it."""
    result = run(read("protect@97.2+246.4 task@103.2#1"))
    assert (result.ends["deploy/one"], result.wrong) == ("Deployed", ())


def test_lost_voter_is_replaced_even_if_a_new_task_reuses_its_address() -> None:
    """Only reporting the voter as unresponsive would lower the tolerance until the next
    deployment."""
    result = run(read("outage:lambda@1.1+81.6 reused@58#2"), 5)
    (reconciled,) = (end for name, end in result.ends.items() if "reconcile" in name)
    assert (reconciled, result.wrong) == ("VotesInPlace", ())


def test_voter_that_recovers_during_a_lambda_outage_is_not_removed() -> None:
    """The voter is unresponsive for ten seconds. Removing it because of an observation from before
    the outage would leave only two voters (seed 33826)."""
    assert run(read("replace@70 freeze@70.2+10#1 outage:lambda@73.2+400")).wrong == ()


def test_rollback_keeps_the_quorum_if_an_unresponsive_voter_misses_a_log_entry() -> None:
    """The in-memory cluster must let that voter catch up once it responds again (seed 68838)."""
    result = run(read("freeze@82.5+120#2 outage:ecs@85.5+400 stop:deployment@86.5"), 5)
    assert result.wrong == ()


def list_handover_steps(world: World, after: float = 0) -> list[tuple[float, str, str]]:
    """Return the second, kind and node address of each lock or membership change that a finished
    run's handovers requested after the given second."""
    steps = []
    for invocation in world.functions.invocations:
        for call, arguments in (action for action in invocation.deeds if isinstance(action, tuple)):
            at = call.at - BEGAN
            if call.by != "Act" or at <= after:
                continue
            if call.operation == "update_task_protection":
                kind = "lock" if arguments["protectionEnabled"] else "release"
                steps += [(at, kind, arn.removeprefix("arn:")) for arn in arguments["tasks"]]
            elif call.operation == "admit":
                steps.append((at, "admit", arguments[0]))
            elif call.operation in ("promote", "remove"):
                steps.append((at, call.operation, world.cluster.nodes[arguments[0]].address))
    return steps


def record_handover_steps(faults: str = "") -> list[tuple[float, str, str]]:
    world = World(read(faults))
    world.run()
    return list_handover_steps(world)


def test_lost_learner_is_replaced_even_if_a_new_task_reuses_its_address() -> None:
    """A reverse handover admits a blue learner, whose task is replaced during a Lambda outage. The
    new task has an empty disk, so it must be admitted as a new member, and not be mistaken for a
    slow learner (seed 14477)."""
    abort = f"stop:deploy@{find_last_call_time('transfer', 3):.2f}"
    admitted_at, learner = next(
        (at, address)
        for at, kind, address in record_handover_steps(abort)
        if kind == "admit" and address in BLUE
    )
    lost_at = admitted_at + BOOTS_SECONDS + 1  # the learner has data by then
    outage = f"outage:lambda@{admitted_at:.2f}+400"
    world = World(read(f"{abort} {outage} reused@{lost_at:.2f}#{BLUE.index(learner)}"))
    assert world.run().wrong == ()
    steps = list_handover_steps(world, after=admitted_at)
    changes = [(kind, address) for _, kind, address in steps if kind not in ("lock", "release")]
    assert changes[:2] == [("remove", learner), ("admit", learner)]


@pytest.mark.parametrize("release", [0, -1], ids=["first release", "last release"])
def test_blue_voter_is_locked_if_a_green_voter_is_lost_while_a_lock_moves(release: int) -> None:
    """The handover has released a blue task so that it can lock the next green one. Just then, the
    first green voter (task 3) is lost, so the locked voters no longer form a quorum."""
    releases = [at for at, kind, _ in record_handover_steps() if kind == "release"]
    lost_at = releases[release] + 2 * LATENCY
    world = World(read(f"task@{lost_at:.2f}#3"))
    result = world.run()
    assert (result.ends["deploy/one"], result.wrong) == ("Deployed", ())
    locked_at, next_step, address = list_handover_steps(world, after=lost_at)[0]
    assert next_step == "lock"
    assert address in BLUE
    assert locked_at - lost_at < 3, "the lock may wait for an election, but not for the lost voter"


@pytest.mark.parametrize(
    ("schedule", "size"),
    [
        pytest.param("task@58.2", 3, id="one of three nodes loses its task"),
        pytest.param(
            "slow@251 task@90.5#2", 4, id="one of four nodes loses its task and a call is slow"
        ),
    ],
)
def test_deployment_succeeds_if_a_task_is_lost_around_the_handover(
    schedule: str, size: int
) -> None:
    result = run(read(schedule), size)
    assert (result.ends["deploy/one"], result.wrong) == ("Deployed", ())


def test_listener_change_just_before_the_final_notification_is_not_a_violation() -> None:
    """``misled`` routes the traffic to no task, just after quorumshift last reads the listener. The
    notification is allowed to describe what was read."""
    read_at = find_last_call_time("describe_listeners", 3) + LATENCY
    result = run(read(f"misled@{read_at + 0.01:.2f}+60#1"))
    assert (result.ends["deploy/one"], result.wrong) == ("Deployed", ())


def test_final_notification_makes_no_traffic_claim_once_another_deployment_starts() -> None:
    """The listener routes to no task (``misled``) as the first deployment ends and a second one
    starts (``skip``). Claiming that the new version serves traffic would be a violation."""
    read_at = find_last_call_time("describe_listeners", 5)
    result = run(read(f"misled@{read_at - 0.1:.2f}+60#1 skip@{read_at + 10:.1f}#1"), 5)
    assert (result.ends["deploy/one"], result.wrong) == ("Deployed", ())


@pytest.mark.parametrize("also_slow", ["", "untag_resource"])
def test_auto_scaling_resumes_if_a_slow_suspension_lands_after_an_abort(also_slow: str) -> None:
    """The watchdog cleans up while the call that suspends scaling is in flight. Removing the tag
    that records the suspension must not leave scaling suspended forever (seed 62788)."""
    (late,) = (call for call in plain().calls[:50] if call.operation == "register_scalable_target")
    schedule = read(f"stop:deploy@{late.at - BEGAN + 3:.1f} slow@{late.number}")
    if also_slow:
        calls = record_calls(schedule)
        first = next(call for call in calls if call.operation == also_slow)
        schedule = (*schedule, *read(f"slow@{first.number}"))
    assert run(schedule).wrong == ()


def test_retried_cleanup_keeps_the_next_deployments_auto_scaling_record() -> None:
    """A response is lost, so the SDK repeats the removal of the tag that records suspended scaling.
    If that removed the replacing deployment's tag, scaling would never resume (seed 39729)."""
    schedule = read("replace@33.4")
    calls = record_calls(schedule, 4)
    resumed = next(
        call for call in calls if (call.by, call.operation) == ("VerifyRollback", "untag_resource")
    )
    assert run((*schedule, *read(f"lost@{resumed.number}")), 4).wrong == ()


def record_calls(schedule: Schedule, size: int = 3) -> list[Call]:
    """Run a schedule, and return the calls that the Lambda functions made."""
    world = World(schedule, size)
    world.run()
    return world.calls.made


def build_task_loss_in_outage(api: str, at: float, victim: int = 3) -> Schedule:
    """Return a schedule that takes ``api`` down for ten minutes, and then loses task ``victim``."""
    return read(f"task@{at + 0.1:.2f}#{victim} outage:{api}@{at + 0.05:.2f}+600")


@pytest.mark.slow
@pytest.mark.parametrize("operation", ["promote", "remove"])
def test_losing_a_task_while_the_nodes_are_unreachable_breaks_no_invariant(operation: str) -> None:
    """If a locked voter is lost, another voter must get the lock. Otherwise the rollback would stop
    that voter, and lose the quorum."""
    steps = [call.at - BEGAN for call in plain().calls if call.operation == operation]
    schedules = [
        build_task_loss_in_outage("raft", at, victim) for at in steps for victim in range(6)
    ]
    assert tally(iter(schedules)).wrong == []


@pytest.mark.parametrize(
    "stop",
    [
        pytest.param("alarm@{}+60", id="an alarm fires"),
        pytest.param("stop:deployment@{}", id="an operator stops the deployment"),
        pytest.param("outage:lambda@{}+4000", id="Lambda is down"),
    ],
)
@pytest.mark.parametrize("lost", [-0.5, 3])
def test_rollback_and_a_lost_green_task_keep_the_quorum_during_connection_draining(
    stop: str, lost: float
) -> None:
    """No green voter may stay unlocked while blue drains. The deployment is interrupted at second
    195, and the task is lost ``lost`` seconds later."""
    for victim in (3, 4, 5):
        result = run(read(f"{DRAINING} {stop.format(195)} task@{195 + lost}#{victim}"))
        assert result.ends["deploy/one"] != "Deployed"
        assert result.wrong == ()


@pytest.mark.parametrize(
    ("schedule", "engine"),
    [
        pytest.param(
            "events@0 freeze@69.9+10#5 alarm@72.9+120#5",
            CODEDEPLOY,
            id="an alarm fires while a voter is unresponsive",
        ),
        pytest.param(
            "task@370.2#1 replace@370.4#4 freeze@371.4+400#4",
            "ecs:again,early",
            id="a task is lost, a request replaces the deployment and a voter is unresponsive",
        ),
        pytest.param(
            "outage:lambda@70.2+4000 task@1800#3",
            CODEDEPLOY,
            id="a task is lost during a long Lambda outage",
        ),
    ],
)
def test_rollback_keeps_the_quorum_while_a_node_is_lost_or_unresponsive(
    schedule: str, engine: str
) -> None:
    """The rollback is caused by an alarm, a ``replace`` request or a long Lambda outage."""
    assert run(read(schedule), engine=engine).wrong == ()


def test_rollback_completes_once_the_desired_count_is_raised_again() -> None:
    """``few`` sets the desired count to 1 for 700 seconds, during the handover. The rollback must
    not use up its three reverse handovers in that time."""
    result = run(read(f"few@{find_last_call_time('remove', 3) - 5:.1f}+700#1"))
    assert (result.ends["deploy/one"], result.wrong) == ("RolledBack", ())


def test_failure_notification_is_sent_even_if_sns_throttles_once() -> None:
    """Losing a task at the start fails the deployment. A missing notification is a violation."""
    schedule = read("task@0.5")
    last = max(call.number for call in record_calls(schedule) if call.by == "NotifyFailed")
    assert run((*schedule, *read(f"throttled@{last}"))).wrong == ()


@pytest.mark.parametrize("who", ["poll", "stop:deploy", "replace"])
def test_stopping_a_deployment_just_after_a_blue_voter_is_lost_keeps_the_quorum(who: str) -> None:
    """There are three locked blue voters and a green one. A blue voter is lost, and quorumshift
    stops the deployment before the handover notices (seed 73092). ``who`` is the cause of the stop:
    the execution's own poll, an aborted execution, or a ``replace`` request."""
    schedule = "reused@26.8 reused@62.1#1"
    if who != "poll":
        world = World(read("task@26.8"), 4)
        world.run()
        at = next(call.at for call in world.calls.made if call.operation == "promote") - BEGAN
        schedule = f"task@26.8 task@{at + 0.4:.1f} {who}@{at + 0.5:.1f}"
    result = run(read(schedule), 4)
    assert result.ends["deploy/one"] != "Deployed"
    assert result.wrong == ()


@pytest.mark.parametrize("after", ["promote", "remove"])
def test_rollback_stops_no_voter_if_an_operator_has_taken_a_protection_slot(after: str) -> None:
    """ECS protects at most ``desiredCount`` tasks. The operator protects a green task that doesn't
    vote, and then stops the deployment."""
    second = [call.at - BEGAN for call in plain().calls if call.operation == after][1]
    result = run(read(f"protect@64+3000#5 stop:deployment@{second + 0.3:.1f}"))
    assert (result.ends["deploy/one"], result.wrong) == ("RolledBack", ())


@pytest.mark.slow
@pytest.mark.parametrize(
    "engine",
    [
        pytest.param(CODEDEPLOY, id="CodeDeploy"),
        pytest.param("ecs:early", id="ECS stops green before its hook"),
    ],
)
@pytest.mark.parametrize(
    "stop",
    [
        pytest.param("stop:deployment", id="an operator stops the deployment"),
        pytest.param("stop:deploy", id="the execution is aborted"),
    ],
)
@pytest.mark.parametrize("old_voters", [0, 1])
def test_rollback_keeps_the_quorum_while_a_locked_green_voter_is_unresponsive(
    old_voters: int, stop: str, engine: str
) -> None:
    """No protection slot is free when the deployment is stopped. If the reverse handover released
    the unresponsive voter to free a slot, the rollback would stop both that voter and the one that
    needs the lock, and lose the quorum. Revision 11 is blue's."""
    removals = [call.at for call in plain(engine=engine).calls if call.operation == "remove"]
    at = max(removals) - BEGAN + (-0.2 if old_voters else 0.1)
    world = World(read(f"freeze@{at:.2f}+120#{old_voters + 1} {stop}@{at + 1:.2f}"), engine=engine)
    result = world.run()
    assert result.wrong == ()
    assert world.service.primary.revision.endswith(":11")


@pytest.mark.parametrize("api", ["lambda", "codedeploy"])
def test_deployment_succeeds_if_a_task_is_lost_in_an_outage_at_the_last_removal(api: str) -> None:
    result = run(build_task_loss_in_outage(api, find_last_call_time("remove", 3)))
    assert (result.ends["deploy/one"], result.wrong) == ("Deployed", ())


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["slow", "refused"])
def test_last_hook_does_not_let_blue_terminate_based_on_a_stale_observation(kind: str) -> None:
    """A lock or log call is delayed, and meanwhile a voter's disk fills up. Reporting success then
    would be a violation. The call that reports the status is exempt, because it can't be taken
    back."""
    calls = [call for call in plain().calls if call.by == "AnswerSucceeded"]
    for call in (call for call in calls if call.api in ("ecs", "logs")):
        schedule = f"{kind}@{call.number} nospace@{call.at - BEGAN + 1:.2f}+96#1"
        assert run(read(schedule)).wrong == (), call


def find_last_call_time(operation: str, size: int) -> float:
    """Return the second at which a fault-free run last calls this operation."""
    calls = plain(size).calls
    return max(call.at for call in calls if call.operation == operation) - BEGAN


@pytest.mark.slow
@pytest.mark.parametrize("part", range(PARTS))
@pytest.mark.parametrize("kind", SINGLES)
def test_no_single_fault_breaks_an_invariant(
    kind: str, part: int, record_property: RecordProperty
) -> None:
    """``paths`` are faults in calls that a fault-free run never makes, and ``deeds`` are external
    faults, such as a lost task."""
    assert_no_violations(tally(campaign.part(SINGLES[kind](), part, PARTS)), kind, record_property)


@pytest.mark.slow
@pytest.mark.parametrize("part", range(2 * PARTS))
def test_random_fault_schedules_break_no_invariant(
    part: int, record_property: RecordProperty
) -> None:
    assert_no_violations(
        tally_of_seeds(range(part, SCHEDULES, 2 * PARTS)), "schedules", record_property
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("schedule", "size"),
    [
        pytest.param("stale@300", 3, id="a read is stale"),
        pytest.param("killed@450", 3, id="a Lambda function dies"),
        pytest.param("task@71.4#3 twice@400", 4, id="a task is lost and a call takes effect twice"),
        pytest.param("outage:ecs@60.5+240", 3, id="ECS is down"),
        pytest.param(
            "stop:handover@90 lost@380", 5, id="the handover is aborted and a response is lost"
        ),
        pytest.param("alarm@80+30 refused@827", 3, id="an alarm fires and a connection is refused"),
        pytest.param("build@0 denied@60", 3, id="a commit is built and a call is denied"),
        pytest.param(
            "twice@20 strange@95 ignored@30 outage:sns@20+30 outage:elbv2@10+300",
            3,
            id="three call faults and two API outages",
        ),
    ],
)
def test_replaying_recorded_invocations_gives_the_same_result_as_a_full_run(
    schedule: str, size: int
) -> None:
    """``shown`` returns the invocations that are replayed, of which there must be some."""
    faults = read(schedule)
    recording = known_run(faults, size)
    assert any(recording.shown(faults))
    assert run(faults, size, recording) == run(faults, size)


@pytest.mark.slow
@pytest.mark.parametrize(("engine", "variants"), [(CODEDEPLOY, [CODEDEPLOY]), (ECS, BY_ECS)])
@pytest.mark.parametrize("first", [0, 20])
def test_seed_option_reproduces_the_run_from_the_matrix_exactly(
    first: int, engine: str, variants: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Every call, notification and log line must match, although only the matrix uses
    ``shortcuts.py``."""
    traces: list[object] = []

    def record_and_judge(world: World) -> Iterator[Wrong]:
        traces.append((world.calls.made, world.aws.messages, world.aws.logs.streams))
        return judge(world)

    monkeypatch.setattr("tests.crash.world.judge", record_and_judge)
    for seed in range(first, first + 20):
        tally_of_seeds([seed], variants)
        in_the_matrix = traces[-1]
        monkeypatch.setattr("sys.argv", ["crash", "--engine", engine, "--seed", str(seed)])
        assert main() == 0
        assert traces[-1] == in_the_matrix, seed


@pytest.mark.slow
@pytest.mark.parametrize("by", ["BeforeInstall", "AfterAllowTraffic", "Act"])
def test_runs_that_the_matrix_treats_as_equivalent_have_the_same_result(by: str) -> None:
    """Inject every fault into the first three calls of the function ``by``, finish each run, and
    group the results by their equivalence key (``alike.py``)."""
    first = [call.number for call in plain().calls if call.by == by][:3]
    faults = [schedule for schedule in of_calls() if schedule[0].at in first]
    ends: dict[str, set[str]] = {}
    for schedule in faults:
        runs_by_key: dict[str, Ran] = {}
        result = run(schedule, known=known_run(schedule), alike=runs_by_key)
        for key in runs_by_key:
            ends.setdefault(key, set()).add(f"{result.ends} {result.wrong}")
    assert 1 < len(ends) < len(faults)
    assert {len(results) for results in ends.values()} == {1}


def test_simulation_is_deterministic() -> None:
    schedule = read("lost@200 outage:ecs@50+60 stop:handover@60 task@90#1")
    assert run(schedule) == run(schedule)


def test_schedule_text_round_trips_and_a_malformed_fault_is_rejected() -> None:
    text = "lost@137 outage:ecs@42.5+240 stop:deploy@80 task@90#2"
    assert tell(read(text)) == text
    with pytest.raises(ValueError, match="is no fault"):
        read("lost")


def test_finished_simulation_is_garbage_collected() -> None:
    """A soak of 100,000 runs must fit into one machine's memory."""
    world = World(read("stop:deploy@80"))
    reference = weakref.ref(world)
    world.run()
    del world
    gc.collect()
    assert reference() is None
