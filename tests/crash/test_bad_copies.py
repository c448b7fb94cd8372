"""Tests how blue/green treats a team's own server whose snapshots lose data."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.errors import SnapshotFailed
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.snapshots.restore_test import RestoreReply, RestoreStatus
from quorumshift.report.read.blue_green import diagnose
from quorumshift.servers.http.checksums import Checksum, compare_checksums
from quorumshift.usecases.cluster.copy_checks import ROLLBACK_TEST_SECONDS, CopyChecks
from tests.crash.aws import ALARM
from tests.crash.functions import Clock
from tests.crash.scripted import BLUE, BLUE_1, BLUE_3, GREEN, GREEN_3, IMAGE, Scripted
from tests.domain.handover.sketch import Sketch
from tests.domain.strategies import ETCD

pytestmark = pytest.mark.extended
WHOLE = "whole"
READS = RestoreReply(RestoreStatus.RESTORED, original={"": WHOLE}, loaded={"": WHOLE})
MISREADS = replace(READS, loaded={"": "less"})
UNAVAILABLE = RestoreReply(RestoreStatus.UNAVAILABLE, "it returned 409")
URGENT = {"ignoreFiringAlarms": True}
ROLLBACK = {"taskDefinition": "sample:11", "asServed": True}


class OwnServer(Scripted):
    """Every admitted node loads the leader's snapshot. This is also the ``RestoreTester``.

    ``loses``: whether a snapshot loses data, given its sender and receiver.
    ``refuses``: whether a node notices that, as the packages do.
    ``checksums``: changes to the checksums of green's nodes.
    ``steps``: the membership changes, each with its node and the leader at that time.
    """

    def __init__(self, monkeypatch, request=(), *, engine="codedeploy"):
        super().__init__(engine=engine, strict=True)
        self.configure(dialect="http", trial_path="/trial")
        self.configure(tests_restores=True, requires_checksums=True)
        self.request = dict(request) if request is ROLLBACK else {"image": IMAGE, **dict(request)}
        self.loses, self.refuses = lambda sender, receiver: False, False
        self.held, self.since, self.refusing, self.checksums = {}, {}, set(), {}
        self.steps, self.tests, self.reply, self.test_seconds = [], [], READS, 1
        self.after_last_blue = lambda: None
        monkeypatch.setattr("quorumshift.wiring.Wiring.restore_tester", self)

    def test_copy(self, source, address, seconds):
        self.tests.append((source, address))
        Clock(self.functions).sleep(min(self.test_seconds, seconds))
        return self.reply

    @property
    def leader(self):
        return self.cluster.nodes[self.cluster.leader].address

    @property
    def told(self):
        return " ".join(" ".join(self.messages).split())

    def list_promoted(self):
        return [address for operation, address, _ in self.steps if operation == "promote"]

    def roll_back_late(self):
        self.after_last_blue = lambda: self.aws.alarms.add(ALARM)

    def ends(self):
        result = self.run()
        assert set(result.kinds) <= {"deployed"}, result.wrong
        return self.end[0], self.voters

    def _wrapped(self, raft):
        return _OwnRaft(raft, self)

    def _step(self, operation, whom, do, sent=0):
        node, leader = self.cluster.nodes.get(whom), self.cluster.leader and self.leader
        result = super()._step(operation, whom, do, sent)
        self.steps.append((operation, node.address if node else whom, leader))
        if operation == "remove" and self.voters.isdisjoint(BLUE):
            self.after_last_blue()
            self.after_last_blue = lambda: None
        return result


class _OwnRaft:
    abilities = frozenset({Ability.COMPARE})

    def __init__(self, raft, world):
        self._raft, self._world = raft, world
        self.dialect = replace(raft.dialect, has_own_snapshots=True)

    def __getattr__(self, name):
        return getattr(self._raft, name)

    def admit(self, address, via, *, accepts_data_loss=False):
        world = self._world
        self._raft.admit(address, via)
        is_lossy = world.loses(world.leader, address)
        world.refusing.discard(address)
        if is_lossy and world.refuses and not accepts_data_loss:
            world.refusing.add(address)
        else:
            world.held[address] = world.held.get(world.leader, WHOLE) + " less" * is_lossy
            world.since[address] = len(world.steps)

    def observe(self, addresses):
        view, refusing = self._raft.observe(addresses), self._world.refusing
        reports = {at: report for at, report in view.reports.items() if at not in refusing}
        return replace(view, reports=reports, refused_snapshot=tuple(refusing))

    def compare(self, addresses):
        world = self._world
        checksums = {
            at: replace(
                Checksum(9, world.held.get(at, WHOLE), since=world.since.get(at, 0)),
                **world.checksums.get(at, {}),
            )
            for at in addresses
        }
        return compare_checksums(checksums, {})


@pytest.fixture
def build(monkeypatch):
    return lambda *request, **options: OwnServer(monkeypatch, *request, **options)


def from_blue_to_green(sender, receiver):
    return sender in BLUE and receiver in GREEN


def from_green_to_blue(sender, receiver):
    return sender in GREEN and receiver in BLUE


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_a_good_release_is_deployed_after_one_old_task_has_read_its_snapshot(build, engine):
    world = build(engine=engine)
    assert world.ends() == ("Deployed", {*GREEN})
    ((source, tester),) = world.tests
    assert (source, tester in BLUE) == (world.leader, True)
    assert "not compared" not in world.told
    assert "not checked" not in world.told


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
@pytest.mark.parametrize(
    ("request_keys", "ending"),
    [
        ({}, "RolledBack"),
        (URGENT, "Deployed"),
        ({"allowDegraded": True}, "Deployed"),
        (ROLLBACK, "Deployed"),
    ],
    ids=["release", "fix for an alarm", "fix for a degraded cluster", "rollback"],
)
def test_an_unreadable_bucket_stops_a_release_but_no_fix(
    build, monkeypatch, engine, request_keys, ending
):
    def refuse():
        raise SnapshotFailed("S3 is down")

    saver = SimpleNamespace(save=lambda name, *_: (f"s3://kept/{name}", 7))
    monkeypatch.setattr("quorumshift.wiring.backups.BackupWiring.snapshots", saver)
    monkeypatch.setattr(
        "quorumshift.wiring.backups.BackupWiring.bucket", SimpleNamespace(newest_first=refuse)
    )
    world = build(request_keys, engine=engine)
    world.configure(snapshots="kept")
    assert world.ends()[0] == ending
    assert "test-restored, because S3 is down" in world.told


def test_the_override_is_refused_for_a_server_that_has_no_test_restore(build):
    world = build({"acceptDataLoss": True})
    world.configure(tests_restores=False)
    world.run()
    assert "acceptDataLoss: applies only to" in world.cause


@pytest.mark.parametrize(
    ("refuses", "reason"),
    [(False, "differs from that on"), (True, "refused the leader's snapshot")],
)
def test_a_new_task_that_lacks_data_never_votes(build, refuses, reason):
    world = build()
    world.loses, world.refuses = from_blue_to_green, refuses
    assert world.ends() == ("RolledBack", {*BLUE})
    assert world.list_promoted() == []
    assert reason in world.cause
    assert "no progress" not in world.cause


@pytest.mark.parametrize("refuses", [False, True])
def test_accepting_the_loss_completes_the_deployment(build, refuses):
    world = build({"acceptDataLoss": True})
    world.loses, world.refuses, world.reply = from_blue_to_green, refuses, MISREADS
    assert world.ends() == ("Deployed", {*GREEN})
    assert "old version can't read the new version's snapshots" in world.told


def test_the_new_copies_must_agree_even_if_the_loss_is_accepted(build):
    world = build({"acceptDataLoss": True})
    world.loses = lambda sender, receiver: receiver in GREEN
    assert world.ends() == ("RolledBack", {*BLUE})
    assert GREEN_3 not in world.list_promoted()


@pytest.mark.parametrize(
    ("request_keys", "is_required", "ending"),
    [
        ({}, True, "RolledBack"),
        ({}, False, "Deployed"),
        (URGENT, True, "RolledBack"),
        (ROLLBACK, True, "Deployed"),
        ({"acceptDataLoss": True}, True, "Deployed"),
    ],
)
def test_a_release_that_shares_no_checksum_format(build, request_keys, is_required, ending):
    world = build(request_keys)
    world.configure(requires_checksums=is_required)
    world.checksums = {key: {"format": "2"} for key in GREEN}
    assert world.ends()[0] == ending
    assert "share no checksum format" in world.told
    if ending == "RolledBack":
        assert world.list_promoted() == []
    else:
        assert "The new tasks' data was not compared with the old tasks'" in world.told


def test_a_release_with_an_invalid_checksum_can_be_replaced(build):
    world = build()
    world.checksums = {key: {"problem": "it is empty"} for key in BLUE}
    assert world.ends() == ("Deployed", {*GREEN})
    assert "not compared with the old tasks', because the old checksums are invalid" in world.told


@pytest.mark.parametrize(
    ("request_keys", "ending"), [({}, "RolledBack"), (URGENT, "RolledBack"), (ROLLBACK, "Deployed")]
)
def test_a_new_invalid_checksum_stops_everything_but_a_rollback(build, request_keys, ending):
    world = build(request_keys)
    world.checksums = {key: {"problem": "it is empty"} for key in GREEN}
    assert world.ends()[0] == ending
    assert bool(world.list_promoted()) == (ending == "Deployed")


@pytest.mark.parametrize(
    "reply", [MISREADS, RestoreReply(RestoreStatus.UNREADABLE, "it could not load it")]
)
@pytest.mark.parametrize("request_keys", [{}, URGENT])
def test_snapshots_that_the_old_version_cannot_read_roll_back_under_an_old_leader(
    build, reply, request_keys
):
    world = build(request_keys)
    world.reply, world.loses = reply, from_green_to_blue
    assert world.ends() == ("RolledBack", {*BLUE})
    assert "deploy with --irreversible" in world.cause
    assert {world.held.get(address, WHOLE) for address in BLUE} == {WHOLE}


@pytest.mark.parametrize(("request_keys", "ending"), [({}, "RolledBack"), (URGENT, "Deployed")])
def test_a_snapshot_that_crashes_an_old_task_is_not_sent_to_another(build, request_keys, ending):
    world = build(request_keys)
    world.configure(requires_checksums=False)
    world.reply = RestoreReply(RestoreStatus.CRASHED, "it stopped while it loaded the snapshot")
    assert (world.ends()[0], len(world.tests)) == (ending, 1)
    assert "it stopped while it loaded the snapshot" in world.told


def test_an_irreversible_release_is_not_tested(build):
    world = build({"irreversible": True})
    world.reply = MISREADS
    assert (world.ends()[0], world.tests) == ("Deployed", [])


@pytest.mark.parametrize(
    ("reply", "seconds", "request_keys", "ending", "attempts"),
    [
        pytest.param(UNAVAILABLE, 1, {}, "RolledBack", 3, id="busy"),
        pytest.param(UNAVAILABLE, 1, URGENT, "Deployed", 3, id="busy during an outage"),
        pytest.param(UNAVAILABLE, ROLLBACK_TEST_SECONDS, {}, "Deployed", 1, id="slow"),
        pytest.param(RestoreReply(RestoreStatus.MISSING, "404"), 1, {}, "Deployed", 1, id="old"),
        pytest.param(RestoreReply(RestoreStatus.TOO_LARGE, "413"), 1, {}, "Deployed", 1, id="full"),
    ],
)
def test_a_test_that_cannot_run_is_reported(build, reply, seconds, request_keys, ending, attempts):
    world = build(request_keys)
    world.reply, world.test_seconds = reply, seconds
    assert (world.ends()[0], len(world.tests)) == (ending, attempts)
    assert "not checked that the old version can read the new snapshots" in world.told


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_in_a_late_rollback_the_failed_release_refills_only_the_first_old_task(build, engine):
    world = build(engine=engine)
    world.roll_back_late()
    assert world.ends() == ("RolledBack", {*BLUE})
    leaders = [leader for step, at, leader in world.steps if step == "admit" and at in BLUE]
    assert [leader in GREEN for leader in leaders] == [True, False, False]


def test_an_old_task_that_kept_its_data_votes_even_if_the_new_leader_differs(build):
    world = build()

    def fail():
        world.held |= dict.fromkeys(GREEN, "wrong")
        world.checksums = {key: {"value": WHOLE, "since": 0} for key in BLUE}
        world.aws.alarms.add(ALARM)

    world.after_last_blue = fail
    assert world.ends() == ("RolledBack", {*BLUE})


def test_a_difference_after_a_rollback_is_reported(build):
    world = build()

    def fail():
        world.checksums = {BLUE_3: {"value": "less", "since": 0}}
        world.aws.alarms.add(ALARM)

    world.after_last_blue = fail
    assert world.ends() == ("RolledBack", {*BLUE})
    assert "The nodes' data differs" in world.told
    assert "All voters run that revision" not in world.told


@pytest.mark.parametrize("refuses", [False, True])
@pytest.mark.parametrize("request_keys", [{}, {"acceptDataLoss": True}])
def test_a_stranded_rollback_waits_until_a_new_request_accepts_the_loss(
    build, refuses, request_keys
):
    world = build(request_keys)
    world.loses, world.refuses = from_green_to_blue, refuses
    stranded = []

    def follow_the_advice():
        stranded.append((world.voters, world.told))
        world.aws.alarms.clear()
        world.begin("fix", {"image": IMAGE, "whenBusy": "replace", "acceptDataLoss": True})

    def fail():
        world.aws.alarms.add(ALARM)
        world.after_seconds(600, follow_the_advice)

    world.after_last_blue = fail
    world.run()
    ((voters, told),) = stranded
    assert voters == {*GREEN}
    assert "deploy with --replace and --accept-data-loss" in told
    ending = world.execution("fix").ended
    assert ending.at == "Deployed", ending.cause


@pytest.mark.parametrize("refuses", [False, True])
def test_between_deployments_a_bad_copy_causes_one_alert_and_no_churn(build, refuses):
    world = build()
    world.loses, world.refuses = lambda sender, receiver: True, refuses
    with world.checking_invariants():
        world.after_seconds(600, world._keep)
        world.lose(BLUE_3)
        world.run_for(7200)
    changes = [step for step, _, _ in world.steps if step not in ("lock", "release")]
    assert changes == ["remove", "admit"]
    assert sum("do not stop the leader" in " ".join(text.split()) for text in world.messages) == 1
    assert world.leader == BLUE_1


@pytest.mark.parametrize(
    ("cluster", "tests", "note"),
    [
        pytest.param("leader b1", [("g1", "b2")], "", id="no leadership transfer"),
        pytest.param("leader g2; silent b1", [], "had failed", id="the last old voter hangs"),
        pytest.param("leader g2; unlisted b1", [], "had failed", id="it has stopped"),
        pytest.param("leader g2; unlisted b2 b3", [], None, id="blue can't take the votes back"),
    ],
)
def test_which_nodes_test_the_rollback(cluster, tests, note):
    seen, sent = Sketch(f"voters b1 g1 g2 g3; {cluster}").seen, []
    tester = SimpleNamespace(test_copy=lambda *request: sent.append(request[:2]) or READS)
    clock = SimpleNamespace(now=lambda: 0, sleep=lambda seconds: None)
    checks = CopyChecks(None, replace(ETCD, has_own_snapshots=True), clock, Policy(), tester)
    assert checks.is_rollback_test_due(Step(StepKind.END, "b1", "id-b1", "task/b1", ""), seen)
    result = checks.test_rollback(Deployment("d-1", DeploymentStatus.RUNNING), seen)
    assert (sent, result.refused) == (tests, "")
    assert note in result.rollback_test if note else result.rollback_test == note


def test_a_bad_copy_is_better_than_none_if_every_voter_is_stopping():
    seen = Sketch("to blue; blue 4; voters b1 b2 b3; learners b4; stopping b1 b2 b3").seen
    checks = CopyChecks(None, replace(ETCD, has_own_snapshots=True), None, Policy())
    step = Step(StepKind.PROMOTE, "b4", "id-b4", "task/b4", "it is taking over")
    assert not checks.check(step, ClusterState(seen, stopped=False)).refused


@pytest.mark.parametrize(
    ("voters", "advice"),
    [("g1 g2 g3; leader g1", "--replace and --accept-data-loss"), ("b1 b2", "not stop the leader")],
)
def test_status_explains_why_an_old_task_stays_a_learner(voters, advice):
    seen = Sketch(f"voters {voters}; learners b3; silent b3").seen
    nodes = tuple(replace(node, refused_snapshot=node.address == "b3") for node in seen.nodes)
    _, found = diagnose(None, None, replace(seen, nodes=nodes), deploying=True)
    assert "b3 refused the leader's snapshot" in found.text
    assert advice in found.text
