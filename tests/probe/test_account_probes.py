"""Tests what each ``quorumshift probe`` does and concludes for scripted sandbox deployments.

``ScriptedSandbox`` explains the scripts (*courses*). An empty answer means that the probe was
inconclusive. ``tests/rehearsal/commands/test_account_probes.py`` runs the probes against the
simulated AWS.

For ``protected``, ECS waits for a protected old task (``wait``), leaves it running (``leave``), or
stops it (``end``). A ``rollback`` answer is the order in which ECS calls the hook (``ask``), moves
the traffic (``move``) and stops the new tasks (``end``). For ``survivor``, ECS keeps the tasks that
have the traffic (``serving``), or the original ones (``completed``).
"""

import os
from collections.abc import Set
from dataclasses import replace

import pytest

from quorumshift.domain.deployment.strategy import SHIFT
from quorumshift.domain.errors import ObservationFailed
from quorumshift.probe.account import AccountProbes
from quorumshift.probe.questions import QUESTIONS, ROLLING, Evidence, Finding, SandboxState
from quorumshift.probe.sandbox.port import HANDOVER, ROLLBACK_SHIFT, ROLLBACK_TEST_SHIFT
from tests.domain.cases import TESTDATA

SANDBOX_STATES = {
    "starts": SandboxState("IN_PROGRESS", "SCALE_UP", 1, 1, 0),
    "to-shift": SandboxState("IN_PROGRESS", SHIFT, 1, 1, 0),
    "shifted": SandboxState("IN_PROGRESS", SHIFT, 1, 1, 100),
    "held": SandboxState("IN_PROGRESS", HANDOVER, 1, 1, 100),
    "bakes": SandboxState("IN_PROGRESS", "BAKE_TIME", 1, 1, 100),
    "cleans": SandboxState("IN_PROGRESS", "CLEAN_UP", 1, 1, 100),
    "old-gone": SandboxState("IN_PROGRESS", "", 0, 1, 100),
    "stalls": SandboxState("IN_PROGRESS", "SCALE_UP", 0, 0, 0),
    "unshifted": SandboxState("SUCCESSFUL", "", 0, 1, 0),
    "done": SandboxState("SUCCESSFUL", "", 0, 1, 100),
    "old-left": SandboxState("SUCCESSFUL", "", 1, 1, 100),
    "turns": SandboxState("ROLLBACK_REQUESTED", "", 1, 1, 100),
    "asks": SandboxState("ROLLBACK_IN_PROGRESS", "", 1, 1, 100),
    "moved": SandboxState("ROLLBACK_IN_PROGRESS", "", 1, 1, 0),
    "guards": SandboxState("ROLLBACK_IN_PROGRESS", "TEST_TRAFFIC_SHIFT", 1, 1, 0),
    "cleans-new": SandboxState("ROLLBACK_IN_PROGRESS", "CLEAN_UP", 1, 1, 0),
    "ended-first": SandboxState("ROLLBACK_IN_PROGRESS", "", 1, 0, 100),
    "new-left": SandboxState("ROLLBACK_SUCCESSFUL", "", 1, 1, 0),
    "new-gone": SandboxState("ROLLBACK_IN_PROGRESS", "", 1, 0, 0),
    "back": SandboxState("ROLLBACK_SUCCESSFUL", "", 1, 0, 0),
    "failed": SandboxState("ROLLBACK_FAILED", "BAKE_TIME", 1, 1, 100),
}
"""Each has a status, a stage, the numbers of old and new tasks, and the new tasks' traffic
share."""


class ScriptedSandbox:
    """A fake sandbox and clock that play back a ``course`` such as ``"held STOP turns back"``.

    Each poll consumes one lowercase word, which is a key of ``SANDBOX_STATES``. At an uppercase
    word, the state stays the same until the probe performs that action.

    ``keeps``: the tasks that survive the start of a second deployment: the original (``old``) or
    that of the ``first`` deployment.
    ``late``: extra seconds added to each 5 s pause between polls.
    ``alarm_seconds``: how long the alarm takes to react to its metric.
    """

    def __init__(self, course: str, keeps: tuple[str, ...] = ()) -> None:
        self.course, self.keeps = course.split(), keeps
        self.seen = SANDBOX_STATES["done"]
        self.time, self.late, self.alarm_seconds = 1000.0, 0.0, 5.0
        self.measured: dict[bool, float] = {}
        self.deployments = 0
        self.log: list[str] = []

    def ask(self, question: str) -> Finding:
        return AccountProbes(self, self, self.log.append).run_probe(question)

    def now(self) -> float:
        return self.time

    def sleep(self, seconds: float) -> None:
        self.time += seconds + self.late

    def deploy(self, *held: str, bake_minutes: int = 0, alarmed: bool = False) -> str:
        self.deployments += 1
        self.seen = SANDBOX_STATES["starts"]
        self._do("DEPLOY", *held, f"{bake_minutes=}", f"{alarmed=}")
        return f"d-{self.deployments}"

    def deploy_fragile(self) -> str:
        self.deployments += 1
        self._do("FRAGILE")
        return f"d-{self.deployments}"

    def stop_tasks(self) -> None:
        self._do("KILL")

    def release_hook(self) -> None:
        self._do("RELEASE")

    def observe(self, deployment: str) -> SandboxState:
        assert deployment == f"d-{self.deployments}"
        if self.course and self.course[0] in SANDBOX_STATES:
            self.seen = SANDBOX_STATES[self.course.pop(0)]
        return self.seen

    def was_hook_called(self, moment: str) -> bool:
        if moment == ROLLBACK_TEST_SHIFT:
            return self.seen == SANDBOX_STATES["guards"]
        return moment == (
            ROLLBACK_SHIFT if self.seen.status == "ROLLBACK_IN_PROGRESS" else self.seen.stage
        )

    def shows_details(self) -> bool:
        return self._do("DESCRIBE")

    def tasks(self) -> Set[str]:
        return ({"old"}, {"old", "first"}, {"second", *self.keeps})[self.deployments]

    def stop(self, deployment: str) -> bool:
        return self._do("STOP", deployment)

    def protect(self, *, on: bool, new: bool = False) -> None:
        self._do("PROTECT" if on else "UNPROTECT", *["new"] * new)

    def publish_metric(self, *, bad: bool) -> bool:
        if bad not in self.measured:
            self._do("MEASURE", "bad" if bad else "good")
        return self.time >= self.measured.setdefault(bad, self.time) + self.alarm_seconds

    def _do(self, action: str, *details: str) -> bool:
        """Log an action, and return whether the course was waiting for it."""
        self.log.append(f"{self.time - 1000:>6.0f} s  {' '.join((action, *details))}")
        awaited = self.course[:1] == [action]
        del self.course[: int(awaited)]
        return awaited


FROM_ZERO_COURSES = {
    "FRAGILE starts done KILL DEPLOY stalls old-gone done": "true",
    "FRAGILE done KILL DEPLOY stalls STOP turns failed": "false",
    "FRAGILE done KILL DEPLOY stalls turns failed": "false",
    "FRAGILE done KILL DEPLOY unshifted": "",
}
COURSES = {
    "codedeploy_from_zero": FROM_ZERO_COURSES,
    "deploys_from_zero": FROM_ZERO_COURSES,
    "codedeploy_protects": {
        "starts bakes STOP turns moved UNPROTECT new-gone back": "true",
        "bakes STOP new-left UNPROTECT new-left back": "true",
        "bakes STOP moved moved new-gone UNPROTECT back": "false",
        "bakes STOP ended-first UNPROTECT back": "false",
        "bakes STOP failed": "",
    },
    "protected": {
        "starts cleans UNPROTECT old-gone done": "wait",
        "cleans cleans old-left": "leave",
        "cleans old-left UNPROTECT old-left old-left done": "leave",
        "old-gone UNPROTECT done": "end",
        "back": "",
    },
    "rollback": {
        "starts held STOP turns asks RELEASE moved back": "ask-move-end",
        "held STOP moved RELEASE back": "move-ask-end",
        "held STOP moved moved new-gone RELEASE back": "move-end-ask",
        "held STOP back": "",
        "held STOP asks failed": "",
    },
    "guards_rollback": {
        "held STOP turns moved guards RELEASE new-gone back": "true",
        "held STOP guards guards new-gone RELEASE back": "false",
        "held STOP moved new-gone RELEASE back": "false",
        "held STOP moved new-left": "false",
        "held STOP guards failed": "",
        "held STOP done": "",
    },
    "protects_in_rollback": {
        "held PROTECT STOP RELEASE turns moved cleans-new UNPROTECT new-gone back": "true",
        "held PROTECT STOP RELEASE moved UNPROTECT back": "true",
        "held PROTECT STOP RELEASE new-left UNPROTECT new-left new-left back": "true",
        "held PROTECT STOP RELEASE cleans-new cleans-new new-gone UNPROTECT back": "false",
        "held PROTECT STOP RELEASE new-left new-left back": "false",
        "held PROTECT STOP RELEASE ended-first UNPROTECT back": "false",
        "held PROTECT STOP RELEASE asks UNPROTECT back": "",
        "held PROTECT STOP RELEASE failed": "",
        "held PROTECT STOP RELEASE new-gone UNPROTECT failed": "",
    },
    "alarms_wait_for_hooks": {
        "held MEASURE held asks RELEASE moved back": "false",
        "held RELEASE bakes turns back": "true",
        "held RELEASE bakes STOP back": "",
        "held done": "",
    },
    "bakes_for_alarms": {
        "starts bakes STOP turns back": "true",
        "bakes bakes cleans done": "false",
        "cleans cleans done": "false",
        "back": "",
        "bakes failed": "",
    },
    "survivor": {"held DEPLOY starts held RELEASE cleans done": "serving"},
    "stops_in_clean_up": {
        "starts cleans STOP turns back": "true",
        "cleans UNPROTECT done": "false",
        "old-left": "",
    },
    "shows_hook_details": {"DESCRIBE": "true", "": "false"},
    "asks_before_shift": {
        "starts to-shift RELEASE shifted done": "true",
        "to-shift to-shift shifted RELEASE done": "false",
        "to-shift moved RELEASE back": "",
        "done": "",
        "back": "",
    },
}
"""The expected answer for each question and course."""


@pytest.mark.parametrize("question", [one for one in QUESTIONS if one not in ROLLING])
def test_each_probe_gives_the_expected_answer_and_leaves_no_deployment_running(
    question: str,
) -> None:
    """The probe's log is compared with a file. To update it, set ``QUORUMSHIFT_REGENERATE=1`` and
    review the diff."""
    lines = []
    for course, answer in COURSES[question].items():
        account = ScriptedSandbox(course, keeps=("first",))
        found = replace(account.ask(question), evidence=())
        assert found == Finding(question, answer, QUESTIONS[question].explain_answer(answer), ()), (
            course
        )
        assert account.seen.has_ended, course
        assert account.course == [], course
        lines += [f"# {course}", *account.log, f"{account.time - 1000:>6.0f} s  END", ""]
    path = TESTDATA / "probes" / f"{question}.txt"
    if os.environ.get("QUORUMSHIFT_REGENERATE"):
        path.write_text("\n".join(lines))
    assert lines == path.read_text().split("\n")


@pytest.mark.parametrize(
    ("keeps", "answer"), [(("old",), "completed"), (("old", "first"), ""), ((), "")]
)
def test_survivor_probe_is_inconclusive_unless_exactly_one_task_survives(
    keeps: tuple[str, ...], answer: str
) -> None:
    assert ScriptedSandbox("held DEPLOY back", keeps).ask("survivor").answer == answer


@pytest.mark.parametrize(("late", "answer"), [(25, "false"), (25.1, "")])
@pytest.mark.parametrize("course", ["starts cleans done", "bakes bakes cleans done"])
def test_bake_probe_is_inconclusive_if_polls_are_over_30_seconds_apart(
    course: str, late: float, answer: str
) -> None:
    """The probe might have missed the bake, for example while a laptop slept or AWS throttled
    it."""
    account = ScriptedSandbox(course)
    account.late = late
    assert account.ask("bakes_for_alarms").answer == answer
    assert any("30 s passed between two polls" in line for line in account.log) is not bool(answer)


def test_bake_probe_reports_an_observed_bake_even_if_polls_are_slow() -> None:
    account = ScriptedSandbox("starts bakes STOP turns back")
    account.late = 60
    assert account.ask("bakes_for_alarms").answer == "true"


def test_evidence_records_each_state_change_once_to_a_tenth_of_a_second() -> None:
    account = ScriptedSandbox("starts starts done")
    account.late = 0.06
    assert account.ask("stops_in_clean_up").evidence == (
        Evidence(0.0, str(SANDBOX_STATES["starts"])),
        Evidence(10.1, str(SANDBOX_STATES["done"])),  # after two pauses of 5.06 s
    )


@pytest.mark.parametrize(
    ("question", "course", "why", "seconds"),
    [
        (
            "rollback",
            "back",
            "the deployment finished before the probe could run: ROLLBACK_SUCCESSFUL",
            0,
        ),
        (
            "protected",
            "starts",
            "timed out waiting for the deployment: IN_PROGRESS at SCALE_UP",
            1205,
        ),
        (
            "bakes_for_alarms",
            "done",
            "the alarm did not change state after its metric changed",
            1205,
        ),
    ],
)
def test_probe_fails_if_the_deployment_ends_early_or_a_wait_times_out(
    question: str, course: str, why: str, seconds: int
) -> None:
    """1205 s is the first 5 s poll after the 1200 s timeout (``STAGE_TIMEOUT_SECONDS``)."""
    account = ScriptedSandbox(course)
    account.alarm_seconds, began = 3600, account.now()
    with pytest.raises(ObservationFailed, match=why):
        account.ask(question)
    assert account.now() - began == seconds


@pytest.mark.parametrize("course", ["starts done", "starts turns"])
def test_codedeploy_probe_fails_if_the_deployment_never_reaches_its_bake(course: str) -> None:
    with pytest.raises(ObservationFailed, match="finished before the probe could run"):
        ScriptedSandbox(course).ask("codedeploy_protects")


def test_the_probe_of_a_total_outage_gives_no_answer_if_it_cannot_set_one_up() -> None:
    with pytest.raises(ObservationFailed, match="could not deploy"):
        ScriptedSandbox("FRAGILE starts back").ask("deploys_from_zero")
