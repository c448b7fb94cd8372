"""Tests that rolling deployments keep their invariants under injected faults.

``world.py`` explains the notation. An engine string such as ``static,outside,deaf`` is a service
layout (*shape*) and options: here, another tool deploys and all events are lost. A fault is written
``kind@start+seconds#target``. In ``bad:voter@0+60 task@900#1``, the new version crashes 60 seconds
after it becomes a voter, and the second task is lost at second 900.

``ends`` runs a scenario, checks the invariants, and returns each execution's final state. A
result's ``wrong`` lists the invariant violations, ``kinds`` their names (see ``invariants.py``),
and ``forced`` is the known exception that the run needed. A comment in the past tense describes the
bug that a case guards against.

``make soak ARGS='--engine rolling'`` runs more scenarios.

Layouts: ``double`` (100/200), ``one-more`` (100/134) and ``stop-first`` (66/100) share one service.
``each`` (100/200), ``each-stop-first`` and ``static`` (both 0/100) have one service per node. In
``joining`` and ``each-joining``, new nodes vote automatically.

Options: ``hold`` and ``older`` hold instead of rolling back, ``unbaked`` disables the bake,
``same`` redeploys the running revision, and ``tagged`` and ``forced`` reuse one image tag. With
``stingy``, ECS won't renew outdated tasks' locks, and with ``anew`` its rollback replaces every
task.

Faults: ``update`` and ``twins`` (at 100/200) deploy a third revision, and ``revert`` the original
one. ``stop:deploy`` aborts the execution, ``stop:deployment`` makes ECS roll back, and ``breaker``
enables its circuit breaker. ``second`` starts another execution, as do ``skip`` and ``replace``,
which yield to or replace a running one. ``few`` sets the desired count. ``denied``, ``refused``,
``throttled``, ``stale``, ``ignored`` and ``killed`` hit the API call with that number.
"""

import random
from dataclasses import replace

import pytest

from guard_tests.crash import roles
from guard_tests.crash.invariants import UNSEEN
from guard_tests.crash.runs import ends
from guard_tests.crash.scheduler import BAD, JOINING, SHAPES
from guard_tests.crash.setup_names import describe_setup
from guard_tests.crash.world import KINDS, ROLLING_ENGINES, RollingWorld
from quorumshift.domain.cluster.observation import MemberListSource, RaftView
from quorumshift.domain.releases import OLDEST_SUPPORTED
from quorumshift.usecases.deployment.custom_checks import CustomCheckRunner
from quorumshift.usecases.repairs.maintenance import Maintainer
from quorumshift_guard.aws.fleet import NamedAlarms
from quorumshift_guard.decisions import baking, completion, decision, gates, verdict
from quorumshift_guard.decisions import nodes as node_moves
from quorumshift_guard.decisions.due_nodes import ReplacementPlanner
from quorumshift_guard.decisions.duties import unfollowed
from tests.crash import machines
from tests.crash.campaign import again, run, tally_of_seeds
from tests.crash.faults import read
from tests.crash.world import BEGAN
from tests.releases.recordings import load_recorded_data

pytestmark = pytest.mark.extended

PARTS, SEEDS = 9, 41
"""Each part has one seed for every engine."""
KNOWN_EXCEPTIONS = {
    104: UNSEEN,  # all events are lost, so the new version crashes unnoticed for ten minutes
}
"""The seeds that lose the quorum where no guard could have kept it, and why."""


@pytest.mark.parametrize(
    "engine", ["double", "stop-first,outside", "static,outside,deaf", "each"], ids=describe_setup
)
def test_deployment_without_faults_succeeds_in_a_single_execution(engine):
    assert ends(engine) == ["Deployed"]


@pytest.mark.slow
@pytest.mark.parametrize("engine", ROLLING_ENGINES, ids=describe_setup)
def test_one_execution_deploys_every_service_layout_with_three_or_five_nodes(engine):
    assert ends(engine) == ends(engine, size=5) == ["Deployed"]


@pytest.mark.slow
@pytest.mark.parametrize("bad", BAD)
@pytest.mark.parametrize("shape", SHAPES | JOINING)
def test_bad_version_is_rolled_back_or_held_according_to_roll_back_others(shape, bad):
    """With ``older``, ``roll_back_others`` isn't set, so another tool's deployment is only held."""
    assert ends(shape, f"{bad}@0") == ends(f"{shape},outside", f"{bad}@0") == ["RolledBack"]
    assert ends(f"{shape},outside,older", f"{bad}@0") == ["Held"]


@pytest.mark.slow
@pytest.mark.parametrize("seconds", [20, 60, 180, 295])
@pytest.mark.parametrize("shape", SHAPES | JOINING)
def test_version_that_crashes_at_any_point_in_the_bake_is_rolled_back(shape, seconds):
    """The rollback must restore every voter, so that losing a task at second 900 is safe."""
    assert ends(f"{shape},outside", f"bad:voter@0+{seconds} task@900#1") == ["RolledBack"]


@pytest.mark.parametrize(
    ("faults", "end"),
    [
        pytest.param("", "Deployed", id="good version"),
        pytest.param("bad:alarm@0", "RolledBack", id="the new version triggers the alarm"),
    ],
)
def test_state_machines_of_the_oldest_supported_release_deploy_and_roll_back(
    faults, end, monkeypatch
):
    """An execution keeps its definition when the stack is updated."""
    old = load_recorded_data(OLDEST_SUPPORTED)["machines"]
    monkeypatch.setattr(machines, "definition", old.get)
    assert ends("double", faults) == [end]


@pytest.mark.slow
@pytest.mark.parametrize("shape", SHAPES)
def test_eight_hour_hold_keeps_the_quorum_and_ends_with_the_next_deployment(shape):
    """An alarm holds the first deployment, and a fix is deployed at second 30,000."""
    assert ends(f"{shape},outside,deaf,hold", "bad:alarm@0 update@30000")[-1] == "Deployed"


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["double", "static"])
def test_eight_hour_hold_keeps_the_quorum_while_the_member_list_is_unreadable(shape, monkeypatch):
    """An alarm holds the first deployment, and a fix is deployed at second 30,000."""
    observe, refused = (
        RollingWorld._observe,
        RaftView((), MemberListSource.UNKNOWN, {}, ("No token.",)),
    )

    def with_expired_token(world, addresses):
        return refused if 2000 < world.hub.now - BEGAN < 29000 else observe(world, addresses)

    monkeypatch.setattr(RollingWorld, "_observe", with_expired_token)
    assert ends(f"{shape},outside,deaf,hold", "bad:alarm@0 update@30000")[-1] == "Deployed"


@pytest.mark.parametrize(
    ("engine", "faults", "expected"),
    [
        pytest.param("static,outside", "bad:crashes@0", "RolledBack", id="the new version crashes"),
        pytest.param(
            "one-more,same",
            "alarm@30+20",
            "Held",
            id="an alarm fires while the same revision is redeployed",
        ),
        pytest.param("double", "approve@40", "Deployed", id="the deployment needs approvals"),
        pytest.param("static", "build@0", "Deployed", id="a commit has to be built"),
        # The tool updated further services after the rollback had begun.
        pytest.param(
            "static,outside",
            "twins@200",
            "Deployed RolledBack",
            id="another tool deploys with ECS's default percentages",
        ),
        # A hold that begins in the middle of a swap left a voter unlocked.
        pytest.param(
            "each,outside,older",
            "skip@46.9 stop:deploy@47.9",
            "ABORTED Skipped",
            id="a request is skipped and the execution is aborted mid-swap",
        ),
        pytest.param(
            "each,outside,deaf,older",
            "alarm@10800+900 outage:all@75.4+10657.6",
            "Held",
            id="an alarm fires after a three-hour AWS outage",
        ),
        # One refused call ended a deployment.
        pytest.param(
            "each,outside,deaf,older",
            "denied@904 outage:all@75.4+10657.6",
            "Deployed",
            id="a call is denied in a run with a three-hour AWS outage",
        ),
        # ECS's rollback of one service was called a rollback of all.
        pytest.param(
            "static,outside,older",
            "stop:deployment@74.3",
            "Held",
            id="an operator stops the deployment of static nodes",
        ),
        # Nodes were replaced while ECS protected too few tasks.
        pytest.param(
            "double,deaf",
            "few@19.1+152.2#1 scaleOut@36.8",
            "Deployed",
            id="the desired count drops to one before a scale-out",
        ),
        # The execution that followed ECS's rollback named the bad revision as deployed.
        pytest.param(
            "each-stop-first,outside,older",
            "bad:crashes@52.9 breaker@0 revert@152",
            "Held RolledBack",
            id="the circuit breaker rolls back and the tool reverts",
        ),
        # A superseded deployment excused the alarm that its successor had caused.
        pytest.param(
            "double,deaf",
            "update@29 alarm@100+900",
            "Superseded RolledBack",
            id="an alarm fires after a third revision is deployed",
        ),
        # A request to replace a deployment waited an hour for the execution that had been stopped.
        pytest.param(
            "stop-first,deaf",
            "stop:deploy@50 replace@53",
            "ABORTED Deployed",
            id="a request replaces a deployment whose execution was aborted",
        ),
        # Outdated tasks that were still starting were later followed as another deployment.
        pytest.param(
            "double,outside",
            "bad:alarm@0 stop:deployment@27.2",
            "RolledBack",
            id="an operator stops a version that triggers the alarm",
        ),
        # A service that ECS had updated before the execution began was not checked.
        pytest.param(
            "static,outside",
            "update@72.2 checks@0",
            "Superseded Deployed",
            id="a third revision is deployed with a custom check",
        ),
        # A new deployment during a rollback was held as the bad one.
        pytest.param(
            "stop-first",
            "bad:alarm@0 update@70",
            "Superseded Deployed",
            id="a third revision is deployed during a rollback",
        ),
        # After a scale-out a rollback added a member before it removed the one that hung.
        pytest.param(
            "double,outside",
            "bad:hangs@0+25 alarm@32+10 scaleOut@32.2",
            "RolledBack",
            id="a new voter hangs, an alarm fires and the service scales out",
        ),
    ],
)
def test_fault_schedule_without_a_bake_ends_each_execution_in_the_expected_state(
    engine, faults, expected
):
    """The faults are timed for a deployment that doesn't bake."""
    assert ends(f"{engine},unbaked", faults) == expected.split()


@pytest.mark.parametrize(
    ("engine", "faults", "size", "expected"),
    [
        pytest.param("static", "checks@0", 3, "Deployed", id="a custom check passes"),
        pytest.param(
            "each,outside",
            "checks@0 task@40",
            3,
            "Deployed",
            id="a task is lost with a custom check",
        ),
        pytest.param(
            "double", "closed@0+120", 3, "Failed", id="quorumshift deploys during a freeze"
        ),
        pytest.param(
            "double,outside",
            "closed@0+120",
            3,
            "Deployed",
            id="another tool deploys during a freeze",
        ),
        pytest.param(
            "double",
            "closed@60+900",
            5,
            "Deployed",
            id="a freeze begins while five nodes are deployed",
        ),
        pytest.param(
            "static,outside",
            "closed@60+900",
            3,
            "Deployed",
            id="a freeze begins during another tool's deployment",
        ),
        pytest.param(
            "stop-first",
            "closed@60+14400",
            3,
            "Held Deployed",
            id="the freeze outlasts the deadline, so the deployment is held until it ends",
        ),
        pytest.param(
            "static",
            "bad:check@0 closed@60+14400",
            3,
            "RolledBack",
            id="a freeze doesn't delay a rollback",
        ),
        # After a new voter had crashed, its successor let the next node begin.
        pytest.param(
            "static,outside", "bad:voter@0+25", 5, "RolledBack", id="one of five new voters crashes"
        ),
        # ECS's rollback to a revision that only some services had was called a later deployment.
        pytest.param(
            "each-stop-first,outside",
            "update@406 stop:deployment@434.8#3",
            3,
            "Superseded RolledBack",
            id="an operator stops the deployment of a third revision",
        ),
        # A service that ECS had finished before the guard noticed kept the bad version.
        pytest.param(
            "static,outside,deaf",
            "bad:check@0 checks@0 task@5",
            3,
            "RolledBack",
            id="a task is lost and the new version fails the custom check",
        ),
        # A skipped execution hid the running execution, so a duplicate was started.
        pytest.param(
            "one-more",
            "bad:check@0 checks@0 second@286.2#5 skip@286.4",
            4,
            "RolledBack Deployed Skipped",
            id="a second request and a skipped one follow a failed check",
        ),
        # All members were replaced while the log was down, and then taken for another cluster.
        pytest.param(
            "double,deaf",
            "nospace@39+10#2 outage:logs@40+400",
            5,
            "RolledBack",
            id="a voter's disk is full and CloudWatch Logs is down",
        ),
        # After a rollback was superseded, the first node of the next version did not bake.
        pytest.param(
            "each-joining",
            "bad:voter@0+8 breaker@0 update@58.1 nospace@43.3+400",
            4,
            "Superseded Deployed",
            id="a third revision follows a crashing version and a full disk",
        ),
        # A voter was removed for a desired count that was read before the log's timeout.
        pytest.param(
            "one-more",
            "outage:logs@200.6+400 few@208.1+9.2",
            4,
            "Deployed",
            id="the desired count drops while CloudWatch Logs is down",
        ),
        # The rollback set percentages for a desired count of one, and five nodes joined at once.
        pytest.param(
            "joining,outside",
            "bad:hangs@0+180 few@195.8+157.3#1",
            5,
            "RolledBack",
            id="the desired count drops to one while a new voter hangs",
        ),
        # The execution was stopped between a release and the removal of that member.
        pytest.param(
            "each-joining,outside,deaf",
            "update@1049.1 checks@0 stop:deploy@946.7#3",
            3,
            "ABORTED Deployed",
            id="the execution is aborted before a third revision is deployed",
        ),
        # One service stayed on the bad version, while the others continued to roll back.
        pytest.param(
            "each-stop-first,outside",
            "bad:voter@0+60 revert@48.8 stop:deployment@54.6#5 stop:deploy@57.6#1",
            3,
            "ABORTED RolledBack",
            id="a crashing version is reverted and stopped, and its execution is aborted",
        ),
        # After a stale answer of ECS, a second voter was released beside the first.
        pytest.param(
            "each-stop-first,outside,deaf",
            "stale@1083 replace@487.9",
            4,
            "Deployed",
            id="a request replaces the deployment and a read is stale",
        ),
        # Two successors had no lock when the version was reverted.
        pytest.param(
            "static,outside,deaf",
            "bad:voter@0+25 revert@716.1 checks@0 stop:deploy@666.2#2 outage:raft@674.2+120",
            3,
            "ABORTED Deployed",
            id="the execution is aborted and the tool reverts while nodes are unreachable",
        ),
        # A node of a superseded deployment was not checked.
        pytest.param(
            "each-stop-first,outside",
            "bad:check@185.8 update@174.2 checks@0 throttled@1211",
            5,
            "Superseded Deployed",
            id="a third revision supersedes a version that fails the custom check",
        ),
        # A voter crashed later than the stabilisation, and the next node was released.
        pytest.param(
            "static,outside",
            "bad:voter@0+8 breaker@0 closed@60+60 outage:stepfunctions@66.8+96 refused@335",
            3,
            "RolledBack",
            id="a new voter crashes around a freeze and a Step Functions outage",
        ),
    ],
)
def test_fault_schedule_with_a_bake_ends_each_execution_in_the_expected_state(
    engine, faults, size, expected
):
    """The cases cover custom checks (``checks``), freezes (``closed``) and failures
    mid-deployment."""
    assert ends(engine, faults, size) == expected.split()


FAILURE_SCENARIOS = {
    "a fix follows ECS's rollback, one service after the other": (
        "each,outside,same",
        3,
        "update@258.5 closed@0+900 alarm@239+10#2",
    ),
    "a fix under the same tag follows a pinned rollback": (
        "static,outside,tagged,anew",
        3,
        "bad:check@0 breaker@0 update@394.3 checks@0",
    ),
    "dead voters pile up while the log does not answer": (
        "each-joining,outside,hold",
        5,
        "bad:crashes@0 reused@258.4#2 outage:logs@258.6+120#2",
    ),
    "dead voters pile up while a poll is dead": (
        "each-joining",
        3,
        "bad:crashes@177.6 checks@0 killed@727 denied@217 ignored@31",
    ),
    "a rollback stops a voter that nobody can see": (
        "joining,outside",
        3,
        "bad:check@0 update@358.5 checks@0 outage:raft@24.1+5661.7",
    ),
    "a scale-out in the bake gives the version half of the votes": (
        "double,outside,deaf",
        4,
        "bad:hangs@0+280 update@995.2 checks@0 scaleIn@589.4#1 few@472+157.3",
    ),
    "a rollback is held while AWS drains": (
        "one-more,outside",
        3,
        "drain@109.7+10800#2 stop:deploy@232.3#1 stop:deploy@240.3 protect@240.5+120#5",
    ),
    "a notice comes while AWS is down": (
        "each,outside,deaf",
        3,
        "retire@357.5+10800 closed@0+60 outage:all@264.3+1117.1",
    ),
    "two voters hang": ("one-more", 5, "bad:hangs@0+180 retire@410.6+10800 task@111.4#1"),
    "ECS calls a held deployment finished": (
        "static,outside,older,stingy",
        4,
        "bad:joins@0 retire@291.4+10800 stop:deployment@375.6#1",
    ),
    "the operator goes back while the alarm fires": (
        "joining,outside",
        3,
        "bad:alarm@412.9 revert@542.1 task@424.3#3",
    ),
    "two reconcilers each start an execution": (
        "each,outside,forced",
        4,
        "stop:deploy@367.9#3 skip@370.9#5 stop:handover@373.9#1",
    ),
    # The guard came late, and ECS had finished some services with a version that was not proven.
    "a second version follows an unproven one": (
        "each-joining,outside,deaf",
        5,
        "bad:hangs@0+60 breaker@0 update@1009.7 outage:raft@1062.4+40#5 reused@1070.4#3",
    ),
    "a second version follows an unproven one, whose execution was stopped": (
        "static,outside,deaf",
        5,
        "bad:hangs@0+25 breaker@0 update@1137 stop:deploy@1071.8 task@1072.8#3",
    ),
    "a second version follows an unproven one, and a task is lost": (
        "each-joining,outside,deaf",
        4,
        "bad:hangs@0+60 update@951.1 checks@0 task@984.8#3 scaleOut@987.8#1",
    ),
    "a second version and a retirement come together": (
        "each,outside,deaf",
        5,
        "update@947.5 retire@363.7+10800 reused@948.8#4",
    ),
    "a voter crashes before a poll has seen its vote": (
        "each,outside",
        4,
        "bad:voter@0+8 refused@311 outage:sns@105.9+86.3",
    ),
    "ECS returns to a bad revision": (
        "each-stop-first,outside,deaf",
        3,
        "bad:hangs@0+280 update@769.1 misled@989.3+400#1 stop:deployment@997.3",
    ),
    "ECS returns to a bad revision, and the execution was stopped": (
        "each-stop-first,outside",
        3,
        "bad:hangs@0+280 misled@391.4+400#1 stop:deploy@394.4#5 stop:deployment@395.4#2",
    ),
    "ECS rolls back a deployment that came after a held one": (
        "static,outside,older,stingy",
        4,
        "bad:voter@0+8 update@428.9 outage:application-autoscaling@361.3+211.3"
        " scaleIn@295#2 stop:deployment@443.4#1",
    ),
}
"""Each scenario's engine string, cluster size and faults."""


@pytest.mark.parametrize("day", FAILURE_SCENARIOS)
def test_failure_scenario_keeps_the_quorum_and_violates_no_invariant(day):
    engine, size, faults = FAILURE_SCENARIOS[day]
    result = again(read(faults, KINDS), size, f"rolling:{engine}")
    assert (result.wrong, result.forced) == ((), "")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        pytest.param("", "Deployed", id="no task is lost"),
        pytest.param("task@20", "RolledBack", id="a task is lost"),
    ],
)
def test_losing_a_task_with_the_only_copy_of_some_data_rolls_the_deployment_back(
    faults, expected, monkeypatch
):
    """Each original task has unreplicated data. Removing a member moves its data, as with real
    servers, but losing its task (``task@20``) doesn't."""
    observe, first = RollingWorld._observe, set()

    def with_sole_copies(world, addresses):
        view = observe(world, addresses)
        first.update(() if first else view.reports)
        own = {at: replace(view.reports[at], sole_copies=(at,)) for at in first & {*view.reports}}
        return replace(view, reports={**view.reports, **own})

    monkeypatch.setattr(RollingWorld, "_observe", with_sole_copies)
    for module in ("node_steps", "membership"):
        monkeypatch.setattr(f"quorumshift_guard.decisions.{module}.plan_drain", lambda node: None)
    assert ends("joining", faults) == [expected]
    assert ends("static", faults) == ["Deployed"]  # the data is on a volume


@pytest.mark.parametrize(
    ("faults", "cause"),
    [
        pytest.param(
            "stop:deployment@12",
            "service sample was rolled back",
            id="an operator stops the deployment",
        ),
        pytest.param(
            "bad:crashes@0 breaker@0 outage:lambda@11.5+200",
            "stopped (most recent reason: Essential",
            id="the circuit breaker trips during a Lambda outage",
        ),
    ],
)
def test_a_rollback_by_ecs_before_the_first_poll_is_reported_at_once_with_its_cause(faults, cause):
    world = RollingWorld(read(faults, KINDS), engine="rolling:double")
    assert world.run().wrong == ()
    polled = next(call.at for call in world.calls.made if call.by == "PollDeployment")
    at, _, text = next(message for message in world.aws.messages if "rolling back" in message[1])
    assert at - polled < 10
    assert cause in " ".join(text.split())


@pytest.mark.slow
@pytest.mark.parametrize(
    "fault",
    [
        pytest.param("retire@{}+3600", id="task retirement"),
        pytest.param("drain@{}+3600#2", id="two instances drain"),
    ],
)
@pytest.mark.parametrize("engine", ROLLING_ENGINES, ids=describe_setup)
def test_tasks_are_replaced_before_the_deadline_of_a_retirement_or_instance_drain(engine, fault):
    """AWS gives an hour's notice, at a random time during or after the deployment."""
    at = round(random.Random(engine + fault).uniform(0, 700), 1)
    world = RollingWorld(read(fault.format(at), KINDS), engine=engine)
    result = world.run()
    assert (result.wrong, result.forced) == ((), "")
    assert max(stopped for stopped, _, _ in world.service.stopped) < BEGAN + at + 3600


@pytest.mark.slow
@pytest.mark.parametrize("part", range(PARTS))
def test_random_fault_schedules_violate_no_invariant(part, record_property):
    seeds = range(part * SEEDS, (part + 1) * SEEDS)
    tally = tally_of_seeds(seeds, ROLLING_ENGINES)
    record_property("crash", ("rolling", dict(tally.ends)))
    assert not tally.wrong, "\n".join(tally.wrong)
    assert dict(tally.forced) == {
        seed: why for seed, why in KNOWN_EXCEPTIONS.items() if seed in seeds
    }


PLANTED = {
    "the next node does not wait for the last one": (
        ("static", "", "second"),
        (
            ReplacementPlanner,
            "victim",
            property(lambda self: next(iter(_list_locked_outdated_nodes(self)), None)),
        ),
    ),
    "the first node does not bake": (
        ("static", "", "unbaked"),
        (baking, "_is_required", lambda *_: False),
    ),
    "a version that crashes late gets the next node": (
        ("static", "bad:voter@0+60", "quorum"),
        (baking, "_is_required", lambda *_: False),
    ),
    "the dead voters of a version that votes by itself stay": (
        ("joining,outside,hold", "bad:crashes@0 task@600#9", "quorum"),
        (node_moves, "plan_dead_voter_removal", lambda planner: None),
    ),
    "alarms are not read": (
        ("one-more,outside", "bad:alarm@0", "bad"),
        (NamedAlarms, "describe", lambda self: ()),
    ),
    "a freeze is not heeded": (
        ("static,outside", "closed@0+900", "frozen"),
        (verdict, "is_frozen", lambda observation, record: False),
    ),
    "no node is checked": (
        ("static", "checks@0", "unchecked"),
        (CustomCheckRunner, "run_checks", lambda self, deployment, so_far: so_far),
    ),
    "only events start an execution": (
        ("static,outside,deaf", "", "astray"),
        (unfollowed, "_is_unfollowed", lambda context: False),
    ),
    "a notice of a retirement is forgotten": (
        ("static", "retire@900+3600", "quorum"),
        (Maintainer, "store_retirement_notice", lambda self, event: None),
    ),
}
"""For each bug: the engine string, faults and expected violation, and the patch that plants it."""


def _list_locked_outdated_nodes(cluster):
    nodes = (node for node in cluster.tasks if not cluster.is_current(node))
    return [node for node in nodes if cluster.is_locked(node)]


@pytest.mark.slow
@pytest.mark.parametrize("bug", PLANTED)
def test_invariant_checks_detect_a_planted_bug(bug, monkeypatch):
    """``quorum`` is a lost quorum, and ``astray`` is unfinished cleanup. The others mean that a
    node was released while a voter was missing (``second``), after a failure (``bad``), in a freeze
    (``frozen``), or before the bake or the checks had passed."""
    (engine, faults, kind), planted = PLANTED[bug]
    monkeypatch.setattr(*planted)
    assert kind in run(read(faults, KINDS), engine=f"rolling:{engine}").kinds


@pytest.mark.slow
def test_invariant_checks_detect_an_execution_that_ends_before_the_last_old_task_stops(monkeypatch):
    """The planted bug only shows if a task takes longer to stop than the stabilisation period. A
    second execution then reports the same deployment, which is the ``again`` violation."""
    monkeypatch.setattr("guard_tests.crash.scheduler.STOPS_SECONDS", 30.0)
    assert RollingWorld(engine="rolling:double").run().kinds == ()
    monkeypatch.setattr(decision, "find_unfinished_deployments", lambda services: {})
    monkeypatch.setattr(completion, "find_unfinished_deployments", lambda services: {})
    monkeypatch.setattr(gates, "find_unfinished_deployments", lambda services: {})
    assert "again" in RollingWorld(engine="rolling:double").run().kinds


@pytest.mark.slow
def test_call_without_iam_permission_is_denied_and_reported_as_a_violation(monkeypatch):
    """``granted`` maps each Lambda function to its allowed IAM actions."""
    granted = roles._granted(True, False, False)
    monkeypatch.setitem(granted, "NotifyStarted", granted["NotifyStarted"] - {"sns:Publish"})
    world = RollingWorld(engine="rolling:static,outside,unbaked")
    assert world.run().kinds == ("denied",)
    assert not any("started" in subject for _, subject, _ in world.aws.messages)


@pytest.mark.slow
def test_node_reverted_without_the_guard_noticing_bakes_before_the_next_release():
    """The execution is aborted, and the team then redeploys the old revision. ``ends`` fails if the
    bake is skipped."""
    faults = "stop:deploy@619 revert@631.1"
    assert ends("each-stop-first,outside,deaf", faults) == ["ABORTED", "Deployed"]
