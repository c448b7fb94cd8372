"""Tests the decisions about servers that have crashed, or are full, halted or stuck."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from quorumshift.domain.cluster.observation import Colour, MemberListSource
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.server_problems import (
    choose_snapshot_source,
    warn_of_server_problems,
)
from quorumshift.domain.cluster.server_state import Package, ServerState, Shortage, Stuck
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.errors import SnapshotFailed
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.messages.headlines import Event
from quorumshift.domain.messages.notice import build_warning_notice
from quorumshift.domain.messages.remaining_problem import find_remaining_problem
from quorumshift.domain.recovery.overwrite import plan_overwrite
from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision
from quorumshift.domain.snapshots.occasions import (
    build_snapshot_key,
    describe_origin,
    list_default_candidates,
)
from quorumshift.domain.snapshots.retention import SavedSnapshot
from quorumshift.registry import server_kind
from quorumshift.report.render.recovery import format_recovery_page
from quorumshift.usecases.backups.snapshots import SnapshotSaver
from quorumshift.usecases.cluster.alerts import Alerter
from quorumshift.usecases.cluster.cluster_warnings import ClusterWarnings
from quorumshift.usecases.recovery.recover import QuorumRecovery
from quorumshift.wiring.cluster import ClusterWiring
from tasks import keep
from tests.domain.cluster_builder import cluster
from tests.usecases.backups.test_missing_checksums import verify
from tests.usecases.memory_recovery import MemorySnapshots

BLUE = ("b1", "b2", "b3")
HALTED = ServerState(halted_at=90, is_halt_unacknowledged=True)
FULL = ServerState(full=Shortage.MEMORY)
RESTARTED = ServerState(Package("go", "0.13.0"), restarts=1)


def everywhere(server):
    return cluster(servers=dict.fromkeys(BLUE, server))


def stuck(last_index=None, why=Stuck.CRASH_LOOP):
    log = (7, last_index) if last_index else ()
    return ServerState(restarts=3, stuck=why, stuck_id="its-id", stuck_log=log)


def without_leader(servers, gone=(), silent=()):
    """Every log that isn't stuck ends at term 7, index 100."""
    down = [*gone, *silent, *(address for address, server in servers.items() if server.stuck)]
    blue = [address for address in BLUE if address not in gone]
    voters = BLUE if len(down) < len(BLUE) else ()
    source = MemberListSource.LOCAL if voters else MemberListSource.UNKNOWN
    observation = cluster(blue, voters=voters, down=down, membership=source, servers=servers)
    nodes = (
        replace(node, report=node.report and replace(node.report, leader=None, last_term=7))
        for node in observation.nodes
    )
    return replace(observation, nodes=tuple(nodes), desired=3)


@pytest.mark.parametrize(
    ("observation", "code", "advice"),
    [
        (everywhere(HALTED), "halted-90", "`quorumshift recover`"),
        (cluster(servers={"b2": HALTED}), "some-halted-90", "`quorumshift replace b2`"),
        (everywhere(FULL), "full-memory", "raise service.memory"),
        (cluster(down=["b2"], servers={"b2": stuck()}), "stuck-b2", "don't stop the task"),
        (cluster(servers={"b3": RESTARTED}), "crashed-b3-1", "`quorumshift logs b3`"),
    ],
)
def test_each_problem_has_one_warning_with_the_next_command(observation, code, advice):
    (warning,) = warn_of_server_problems(observation)
    assert (warning.code, advice in warning.fix) == (code, True)
    assert warn_of_server_problems(cluster()) == []


def test_a_crash_warning_does_not_claim_that_the_node_has_its_data():
    """The count of restarts stays when a recovery empties the node."""
    (warning,) = warn_of_server_problems(cluster(servers={"b3": RESTARTED}))
    assert warning.cause == "b3 has restarted its crashed server 1 time"


def test_only_a_halt_pages():
    for server, event in ((HALTED, Event.UNHEALTHY), (RESTARTED, Event.AT_RISK)):
        warning = warn_of_server_problems(everywhere(server))[0]
        assert build_warning_notice("orders", warning).event == event


def test_a_restart_alerts_once_and_again_only_when_the_count_doubles(monkeypatch):
    sent, notices, restarts = set(), [], [0, 1, 1, 2, 3, 3]
    observations = (cluster(servers={"b1": ServerState(restarts=count)}) for count in restarts)
    record = SimpleNamespace(was_sent=sent.__contains__, claim=sent.add)
    reports = SimpleNamespace(
        warnings=ClusterWarnings(SimpleNamespace(abilities=()), is_own_code=True),
        alerter=Alerter("orders", SimpleNamespace(notify=notices.append), record),
    )
    app = SimpleNamespace(
        job={ClusterWiring: reports}.get,
        observer=SimpleNamespace(observe=lambda deployment: next(observations)),
        messages=SimpleNamespace(service="orders"),
        clock=SimpleNamespace(now=iter(range(0, 10**7, 86_400)).__next__),
    )
    monkeypatch.setattr(keep, "wiring", lambda: app)
    for _ in restarts:
        keep.send_warnings()
    assert len(notices) == 2


@pytest.mark.parametrize(
    ("servers", "source"),
    [
        ({}, "b1"),
        (dict.fromkeys(BLUE, HALTED), "b1"),
        ({"b1": HALTED, "b2": HALTED}, "b3"),
        ({"b1": HALTED, "b2": ServerState(halted_at=95), "b3": HALTED}, "b2"),
    ],
)
def test_a_backup_comes_from_the_newest_state(servers, source):
    observation = cluster(servers=servers)
    assert choose_snapshot_source(observation, observation.node("b1")).address == source


@pytest.mark.parametrize("server", [HALTED, FULL])
def test_the_canary_does_not_run_while_the_leader_refuses_clients(server):
    assert "the old leader" in verify(everywhere(server), "schedule")["skipped"]
    assert "skipped" not in verify(everywhere(server), "alice")
    assert "skipped" not in verify(everywhere(RESTARTED), "schedule")


@pytest.mark.parametrize(
    "observation",
    [
        without_leader(dict.fromkeys(BLUE, RESTARTED)),
        without_leader(dict.fromkeys(BLUE, RESTARTED), silent=BLUE),
        without_leader({"b2": stuck(), "b3": stuck()}),
        cluster(down=["b3"], servers={"b3": stuck()}),
    ],
    ids=["waiting", "restarting", "two stuck", "one stuck"],
)
def test_the_reconciler_never_takes_a_vote_or_a_lock_from_a_crashed_server(observation):
    capabilities, last = server_kind("http").full_capabilities, None
    for seconds in range(0, 600, 30):
        state = ClusterState(replace(observation, at=observation.at + seconds), stopped=False)
        last = next_iteration(
            state, Colour.BLUE, last, None, capabilities, Policy(), between_deployments=True
        )
        assert last.plan.step is None or last.plan.step.kind is StepKind.LOCK


class Tasks:
    """The recovery port and the observer. A restart or a restore makes that task the only voter."""

    def __init__(self, observation):
        self.observation, self.calls, self.time = observation, [], 0.0

    def now(self):
        return self.time

    def sleep(self, seconds):
        self.time += seconds

    def observe(self, deployment):
        return self.observation

    def have_data(self, addresses):
        return dict.fromkeys(addresses, True)

    def retire(self, address):
        self.calls.append(("retire", address))

    def restart_alone(self, address, raft_id, **options):
        self._lead(
            address, "restart", *(f"{key}={value}" for key, value in options.items() if value)
        )

    def restore(self, address, *_):
        self._lead(address, "restore")

    def _lead(self, address, *call):
        self.calls.append((call[0], address, *call[1:]))
        self.observation = cluster(voters=[address])


def recover(observation, **options):
    """Confirm whatever is planned. Return the plan, and the calls to the tasks."""
    tasks = Tasks(observation)
    reconciler = SimpleNamespace(reconcile=lambda: SimpleNamespace(reason=""))
    snapshots = MemorySnapshots({"backup": b"data"})
    recovery = QuorumRecovery(tasks, tasks, snapshots, reconciler, tasks, Policy(), **options)
    plan = recovery.plan()
    assert recovery.recover(plan.confirmation_key, 900).done is bool(tasks.calls)
    return plan, tasks.calls


def test_a_halting_command_is_left_out_on_the_leader():
    plan, calls = recover(cluster(leader="b2", servers=dict.fromkeys(BLUE, HALTED)))
    assert calls == [("restart", "b2", "skip=90")]
    assert plan.can_be_saved
    assert "entry 90" in format_recovery_page(plan)


@pytest.mark.parametrize(
    ("observation", "options"),
    [
        (cluster(), {}),
        (cluster(servers={"b1": HALTED, "b2": HALTED}), {}),
        (cluster(down=["b3"], servers={"b1": HALTED, "b2": HALTED}), {}),
        (everywhere(HALTED), {"overwriter": SimpleNamespace(why_busy=lambda: "It deploys.")}),
        (everywhere(HALTED), {"snapshot_location": "backup"}),
    ],
    ids=["healthy", "one applied it", "one may have", "a fix is deploying", "--snapshot"],
)
def test_a_command_is_not_left_out_if_it_may_be_applied(observation, options):
    assert recover(observation, **options)[1] == []


@pytest.mark.parametrize(
    "observation",
    [
        cluster(leader="b1", servers={"b1": HALTED, "b2": HALTED, "b3": ServerState(halted_at=90)}),
        cluster(
            ["b1", "b2"],
            voters=BLUE,
            leader="b1",
            down=["b3"],
            servers={"b1": HALTED, "b2": HALTED},
        ),
    ],
    ids=["a voter can't rule it out", "a voter is gone"],
)
def test_a_command_that_may_have_been_acknowledged_is_left_out_only_on_request(observation):
    plan, calls = recover(observation)
    assert ("--accept-data-loss" in plan.reason, calls) == (True, [])
    plan, calls = recover(observation, accepts_data_loss=True)
    assert calls == [("restart", "b1", "skip=90", "accepts_data_loss=True")]
    assert "MAY HAVE BEEN ACKNOWLEDGED" in format_recovery_page(plan)


def test_a_survivor_with_the_newest_log_is_restarted_after_the_stuck_nodes_retire():
    plan, calls = recover(without_leader({"b2": stuck(100), "b3": stuck(99)}))
    assert calls == [("retire", "b2"), ("retire", "b3"), ("restart", "b1")]
    assert plan.costs == ()
    assert "b2 is stuck" in format_recovery_page(plan)


BAD = Stuck.BAD_SNAPSHOT


@pytest.mark.parametrize(
    ("servers", "last_call"),
    [
        ({"b2": stuck(101), "b3": stuck(99)}, ("restart", "b1")),
        ({"b2": stuck(), "b3": stuck(99, BAD)}, ("restart", "b1")),
        ({"b2": stuck(99), "b3": stuck(101, BAD)}, ("restart", "b3", "accepts_data_loss=True")),
        (dict.fromkeys(BLUE, stuck(100)), ("restore", "b1")),
        (
            {"b1": stuck(100, BAD), "b2": stuck(101, BAD), "b3": stuck(100)},
            ("restart", "b2", "accepts_data_loss=True"),
        ),
    ],
    ids=["newer", "unknown", "newer with a bad snapshot", "all loop", "all stuck"],
)
def test_a_stuck_nodes_writes_are_given_up_only_on_request(servers, last_call):
    plan, calls = recover(without_leader(servers))
    assert (plan.decision, calls) == (RecoveryDecision.WAIT, [])
    assert "--accept-data-loss" in plan.reason
    plan, (*retired, last) = recover(without_leader(servers), accepts_data_loss=True)
    assert (last, bool(plan.costs)) == (last_call, True)
    kept = {last[1]} if plan.loads_bad_snapshot else set()
    assert retired == [("retire", address) for address in servers if address not in kept]


def test_a_named_backup_is_preferred_to_a_bad_snapshot():
    observation = without_leader(dict.fromkeys(BLUE, stuck(100, BAD)))
    _, calls = recover(observation, accepts_data_loss=True, snapshot_location="backup")
    assert calls[-1] == ("restore", "b1")


@pytest.mark.parametrize(
    "others", [{"b2": stuck(101, BAD)}, dict.fromkeys(BLUE[:2], stuck(9, BAD))]
)
def test_a_silent_task_is_still_waited_for_beside_a_stuck_one(others):
    assert recover(without_leader(others, silent=["b3"]), accepts_data_loss=True)[1] == []


def test_a_stuck_node_is_left_alone_while_the_others_have_a_quorum():
    assert recover(cluster(down=["b3"], servers={"b3": stuck()}), accepts_data_loss=True)[1] == []


def test_restarted_survivors_that_never_elect_a_leader_are_recovered():
    plan, calls = recover(without_leader({"b1": RESTARTED, "b2": RESTARTED}, gone=["b3"]))
    assert calls == [("restart", "b1")]
    assert plan.starting, "an election gets time to finish"
    assert recover(without_leader({}, gone=["b3"]))[1] == []
    assert recover(without_leader({"b1": RESTARTED, "b2": RESTARTED}, silent=["b3"]))[1] == []


ROLLED_BACK = ServerState(halted_at=90)
"""Halted before a command that a release that is gone has acknowledged, with the later writes."""


def build_saver(observation):
    source = SimpleNamespace(snapshot=lambda address, seconds: iter([b"data"]))
    tasks = Tasks(observation)
    observer = SimpleNamespace(observe=tasks.observe, clock=tasks)
    return SnapshotSaver(observer, source, MemorySnapshots(), Policy())


@pytest.mark.parametrize(
    ("servers", "address", "is_default"),
    [
        (dict.fromkeys(BLUE, HALTED), "", True),
        ({"b1": HALTED, "b2": HALTED}, "", True),
        ({"b1": HALTED, "b2": HALTED}, "b1", False),
        (dict.fromkeys(BLUE, ROLLED_BACK), "", False),
    ],
    ids=["never acknowledged", "from the member that applied it", "from another", "rolled back"],
)
@pytest.mark.parametrize("name", ["release-7", "manual/120000", "recover-120000-b1"])
def test_a_snapshot_that_lacks_acknowledged_writes_is_never_the_latest_backup(
    name, servers, address, is_default
):
    saver = build_saver(cluster(servers=servers))
    saver.save(build_snapshot_key(name, 0), 60, address)
    (saved,) = saver.store.newest_first()
    assert list_default_candidates([saved]) == [saved] * is_default
    assert describe_origin(saved).startswith("It was saved")


@pytest.mark.parametrize("key", ["daily/series/time.db", "final/1970-01-01/final-000000.db"])
def test_a_scheduled_or_final_snapshot_must_have_every_acknowledged_write(key):
    saver = build_saver(everywhere(ROLLED_BACK))
    with pytest.raises(SnapshotFailed, match="halted before log entry 90"):
        saver.save(key, 60)
    assert saver.store.saved == {}
    assert build_saver(everywhere(HALTED)).save(key, 60)[0] == key


def test_a_cluster_whose_safety_snapshot_would_lack_writes_is_overwritten_only_on_request():
    def plan(server, **options):
        backup = SavedSnapshot("backup", "2027-01-15 08:00 UTC", 4)
        observation = replace(everywhere(server), desired=3)
        return plan_overwrite(observation, dict.fromkeys(BLUE, True), backup, Policy(), **options)

    assert plan(HALTED).overwrites
    assert not plan(ROLLED_BACK).overwrites
    assert "--accept-data-loss" in plan(ROLLED_BACK).reason
    assert "even if you undo" in format_recovery_page(plan(ROLLED_BACK, accepts_data_loss=True))
    key = build_snapshot_key("before-restore/120000", 0)
    assert build_saver(everywhere(ROLLED_BACK)).save(key, 60, "b1")[0] == key


@pytest.mark.parametrize(
    ("server", "summary"),
    [(ROLLED_BACK, "the cluster has halted"), (FULL, "a node's memory is full")],
)
def test_a_rollback_reports_that_the_old_version_refuses_clients(server, summary):
    problem = find_remaining_problem(everywhere(server), started_empty=False, is_deployed=False)
    assert (problem.summary, "Next, " in problem.text) == (summary, True)
