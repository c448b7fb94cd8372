"""Tests ``quorumshift replace`` against an in-memory cluster.

The command records the replacement in a tag on the ECS service, suspends auto scaling, and raises
the desired count by one. The voters are b1 to b3 (with task ARNs such as ``arn:b2``), and the new
task is n1. Exit code 4 is a refusal.
"""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorumshift.cli.commands import replace as verb
from quorumshift.cli.main import main
from quorumshift.domain.cluster.observation import Replacement
from quorumshift.domain.cluster.replacement import REPLACEMENT_TIMEOUT_SECONDS, ReplacementProgress
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.errors import InvalidRequest
from quorumshift.report.read.live_service import LiveService
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.wiring.repairs import RepairWiring
from tests.cli.running import simulate_terminal_input
from tests.config.files import PLAIN_HTTP_TOML
from tests.usecases.handover_runs import (
    POLICY,
    build_idle_service,
    build_node_replacer,
    finish_replacement,
    run_reconciliation,
)

pytestmark = pytest.mark.extended


class ReplacementScenario:
    """A three-node service that stands in for the command's access to AWS.

    ``service``: the fake service. Its ``size`` is the desired count, its ``replacement`` is the
    tag, and its ``deeds`` record actions such as suspending auto scaling.
    ``use``: the use case that replaces a node.
    ``meanwhile``: called each time the command sleeps.
    ``stale``: the number of polls that don't show the tag yet.
    ``busy``: the ID of a deployment in progress.
    """

    def __init__(self) -> None:
        self.service = build_idle_service(3)
        run_reconciliation(self.service)
        self.use, self.ecs = build_node_replacer(self.service)
        self.meanwhile: Callable[[], object] = lambda: run_reconciliation(self.service)
        self.stale = 0
        self.busy = ""

    def observe(self, deployment: str | None) -> ClusterState:
        service = self.service
        observation = Observer(service, service.raft, service.clock, POLICY).observe(deployment)
        if observation.replacement and self.stale:
            self.stale -= 1
            observation = replace(observation, replacement=None)
        return ClusterState(observation, stopped=False, busy=self.busy)

    def sleep(self, seconds: float) -> None:
        self.service.clock.sleep(seconds)
        self.meanwhile()


@pytest.fixture
def scene(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> ReplacementScenario:
    file = tmp_path / "quorumshift.toml"
    file.write_text(f'[service]\nname = "sample"\n{PLAIN_HTTP_TOML}')
    monkeypatch.setenv("QUORUMSHIFT_CONFIG", str(file))
    scenario = ReplacementScenario()
    now = scenario.service.clock.now
    monkeypatch.setattr(LiveService, "observe", scenario)
    monkeypatch.setattr(RepairWiring, "replacer", scenario.use)
    monkeypatch.setattr(
        verb, "time", SimpleNamespace(time=now, monotonic=now, sleep=scenario.sleep)
    )
    return scenario


def test_replace_completes_even_if_ecs_is_slow_to_show_the_replacement_tag(
    scene: ReplacementScenario,
) -> None:
    scene.stale = 1
    assert main(["replace", "b2", "--yes"]) == 0
    assert set(scene.service.tasks) == scene.service.voters() == {"b1", "b3", "n1"}
    assert (scene.service.size, scene.service.replacement) == (3, None)


@pytest.mark.parametrize(
    ("starts", "code", "text"), [(True, 0, "Replaced."), (False, 1, "timed out removing the node")]
)
def test_replace_reports_the_outcome_if_the_periodic_reconciler_ended_the_replacement(
    scene: ReplacementScenario,
    capsys: pytest.CaptureFixture[str],
    starts: bool,
    code: int,
    text: str,
) -> None:
    """The command sleeps past the timeout. ``starts``: whether ECS starts the new task."""

    def the_laptop_sleeps() -> None:
        run_reconciliation(scene.service)
        scene.service.clock.sleep(REPLACEMENT_TIMEOUT_SECONDS)
        ended = finish_replacement(scene.service, scene.use, POLICY)
        assert ended is (ReplacementProgress.LEFT if starts else ReplacementProgress.LATE)

    scene.ecs.starts, scene.meanwhile = starts, the_laptop_sleeps
    assert main(["replace", "b2", "--yes"]) == code
    assert text in "".join(capsys.readouterr())


def test_a_task_id_prefix_selects_a_node_only_if_unique_and_at_least_six_characters(
    scene: ReplacementScenario,
) -> None:
    observation = scene.observe(None).cluster
    ids = ("3f9a2c01", "3f9a2c02", "77b0e1ff")
    nodes = [
        replace(node, task=f"task/{one}") for node, one in zip(observation.nodes, ids, strict=True)
    ]
    observation = replace(observation, nodes=tuple(nodes))
    assert verb.find_node(observation, SimpleNamespace(node="77b0e1", yes=True)) is nodes[2]
    for text in ("3f9a2c", "77b0e"):
        with pytest.raises(
            InvalidRequest, match="not found; run `quorumshift status` to list the nodes"
        ):
            verb.find_node(observation, SimpleNamespace(node=text, yes=True))


def start_and_interrupt_replacement(
    scene: ReplacementScenario, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Press Ctrl-C after ``replace b2`` has written the tag, but before it raises the desired
    count."""

    def interrupted(_: str) -> bool:
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(scene.service, "suspend", interrupted)
        assert main(["replace", "b2", "--yes"]) == 130
    assert scene.service.size == 3


@pytest.mark.parametrize("node", ["b2", "arn:b2"])
def test_rerunning_replace_resumes_an_interrupted_replacement(
    scene: ReplacementScenario,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    node: str,
) -> None:
    start_and_interrupt_replacement(scene, monkeypatch)
    said = capsys.readouterr().err
    assert main(["replace", node, "--yes", "--no-wait"]) == 0
    assert scene.service.size == 4
    assert "may have only partly started. To complete it, run: quorumshift replace arn:b2" in said


@pytest.mark.parametrize("asked", [["b2"], ["arn:b2"], ["b2", "--no-wait"]])
def test_resuming_an_interrupted_replacement_is_refused_during_a_deployment(
    scene: ReplacementScenario,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    asked: list[str],
) -> None:
    start_and_interrupt_replacement(scene, monkeypatch)
    scene.busy = "d-1"
    assert main(["replace", *asked, "--yes"]) == 4
    assert (
        "cannot add a replacement task while deployment d-1 is in progress"
        in capsys.readouterr().err
    )
    assert (scene.service.size, scene.service.deeds) == (3, [])


def test_resuming_a_replacement_adds_no_task_if_the_old_task_has_already_stopped(
    scene: ReplacementScenario, monkeypatch: pytest.MonkeyPatch
) -> None:
    start_and_interrupt_replacement(scene, monkeypatch)
    scene.service.kill("b2")
    assert main(["replace", "arn:b2", "--yes"]) == 0
    assert (scene.service.size, scene.ecs.started) == (3, 0)


@pytest.mark.parametrize("change", ["nothing", "deployment", "scaling", "replacement", "task"])
def test_replace_is_refused_if_the_service_changes_during_the_confirmation_prompt(
    scene: ReplacementScenario, monkeypatch: pytest.MonkeyPatch, change: str
) -> None:
    service = scene.service
    changes = {
        "nothing": lambda: None,
        "deployment": lambda: setattr(scene, "busy", "d-1"),
        "scaling": lambda: scene.ecs.change(3, 4),
        "replacement": lambda: scene.ecs.remember(Replacement("arn:b3", 3, service.clock.now())),
        "task": lambda: service.kill("b2"),
    }

    def hesitates(_: str) -> bool:
        changes[change]()
        return True

    simulate_terminal_input(monkeypatch, "")
    monkeypatch.setattr("quorumshift.cli.prompts.ask_yes_no", hesitates)
    expected = (0, ["suspend"]) if change == "nothing" else (4, [])
    assert (main(["replace", "b2", "--no-wait"]), service.deeds) == expected
