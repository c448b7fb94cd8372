"""``quorumshift replace``, over a cluster in memory."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorumshift.cli.commands import replace as verb
from quorumshift.cli.main import main
from quorumshift.cli.service import Service
from quorumshift.domain.cluster.observation import Replacement
from quorumshift.domain.cluster.replacement import REPLACEMENT_TIMEOUT_SECONDS, ReplacementProgress
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.releases import infer_early_release
from quorumshift.usecases.observer import Observer
from tests.cli.running import on_a_terminal
from tests.config.files import IN_THE_CLEAR
from tests.usecases.handover_runs import POLICY, finish, quiet, reconcile, replacing

pytestmark = pytest.mark.extended


class Scene:
    """``meanwhile``: what happens while the command pauses. ``stale``: so many looks do not show
    the tag yet. ``busy``: the deployment that is under way."""

    def __init__(self) -> None:
        self.service = quiet(3)
        reconcile(self.service)
        self.use, self.ecs = replacing(self.service)
        self.meanwhile: Callable[[], object] = lambda: reconcile(self.service)
        self.stale = 0
        self.busy = ""

    def look(self, deployment: str | None) -> ClusterState:
        service = self.service
        seen = Observer(service, service.raft, service.clock, POLICY).observe(deployment)
        if seen.replacement and self.stale:
            self.stale -= 1
            seen = replace(seen, replacement=None)
        return ClusterState(seen, stopped=False, busy=self.busy)

    def sleep(self, seconds: float) -> None:
        self.service.clock.sleep(seconds)
        self.meanwhile()


@pytest.fixture
def scene(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Scene:
    file = tmp_path / "quorumshift.toml"
    file.write_text(f'[service]\nname = "sample"\n{IN_THE_CLEAR}')
    monkeypatch.setenv("QUORUMSHIFT_CONFIG", str(file))
    made = Scene()
    now = made.service.clock.now
    monkeypatch.setattr(Service, "observe", made)
    monkeypatch.setattr(Service, "replacer", made.use)
    monkeypatch.setattr(verb, "time", SimpleNamespace(time=now, monotonic=now, sleep=made.sleep))
    return made


def test_a_tag_that_ecs_does_not_show_yet_is_not_the_end(scene: Scene) -> None:
    scene.stale = 1
    assert main(["replace", "b2", "--yes"]) == 0
    assert set(scene.service.tasks) == scene.service.voters() == {"b1", "b3", "n1"}
    assert (scene.service.size, scene.service.replacement) == (3, None)


@pytest.mark.parametrize(
    ("starts", "code", "text"), [(True, 0, "Replaced."), (False, 1, "timed out removing the node")]
)
def test_it_tells_how_the_keeper_has_ended_it(
    scene: Scene, capsys: pytest.CaptureFixture[str], starts: bool, code: int, text: str
) -> None:
    def the_laptop_sleeps() -> None:
        reconcile(scene.service)
        scene.service.clock.sleep(REPLACEMENT_TIMEOUT_SECONDS)
        ended = finish(scene.service, scene.use, POLICY)
        assert ended is (ReplacementProgress.LEFT if starts else ReplacementProgress.LATE)

    scene.ecs.starts, scene.meanwhile = starts, the_laptop_sleeps
    assert main(["replace", "b2", "--yes"]) == code
    assert text in "".join(capsys.readouterr())


def test_stacks_that_would_never_finish_it_are_not_touched(
    scene: Scene, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    look = replace(scene.look(None), release=infer_early_release({"stopped": False}))
    monkeypatch.setattr(scene, "look", lambda _: look)
    assert main(["replace", "b2", "--yes", "--no-wait"]) == 4
    assert "0.1.0 (format 1), which does not support replace" in capsys.readouterr().err
    assert (scene.service.size, scene.service.deeds, scene.service.replacement) == (3, [], None)


def test_the_start_of_a_task_id_names_a_node_only_if_no_other_begins_so(scene: Scene) -> None:
    seen = scene.look(None).cluster
    ids = ("3f9a2c01", "3f9a2c02", "77b0e1ff")
    nodes = [replace(node, task=f"task/{one}") for node, one in zip(seen.nodes, ids, strict=True)]
    seen = replace(seen, nodes=tuple(nodes))
    assert verb._find(seen, SimpleNamespace(node="77b0e1", yes=True)) is nodes[2]
    for text in ("3f9a2c", "77b0e"):
        with pytest.raises(
            InvalidRequest, match="not found; run `quorumshift status` to list the nodes"
        ):
            verb._find(seen, SimpleNamespace(node=text, yes=True))


def half_begun(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    """Ctrl-C after the tag was written, and before one more task is wanted."""

    def interrupted(_: str) -> bool:
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(scene.service, "suspend", interrupted)
        assert main(["replace", "b2", "--yes"]) == 130
    assert scene.service.size == 3


@pytest.mark.parametrize("node", ["b2", "arn:b2"])
def test_what_has_begun_in_part_is_completed_by_the_same_command(
    scene: Scene, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], node: str
) -> None:
    half_begun(scene, monkeypatch)
    said = capsys.readouterr().err
    assert main(["replace", node, "--yes", "--no-wait"]) == 0
    assert scene.service.size == 4
    assert "may have only partly started. To complete it, run: quorumshift replace arn:b2" in said


@pytest.mark.parametrize("asked", [["b2"], ["arn:b2"], ["b2", "--no-wait"]])
def test_it_is_not_completed_during_a_deployment(
    scene: Scene,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    asked: list[str],
) -> None:
    half_begun(scene, monkeypatch)
    scene.busy = "d-1"
    assert main(["replace", *asked, "--yes"]) == 4
    assert (
        "cannot add a replacement task while deployment d-1 is in progress"
        in capsys.readouterr().err
    )
    assert (scene.service.size, scene.service.deeds) == (3, [])


def test_it_is_not_begun_again_when_its_task_has_ended(
    scene: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    half_begun(scene, monkeypatch)
    scene.service.kill("b2")
    assert main(["replace", "arn:b2", "--yes"]) == 0
    assert (scene.service.size, scene.ecs.started) == (3, 0)


@pytest.mark.parametrize("change", ["nothing", "deployment", "scaling", "replacement", "task"])
def test_what_has_changed_while_the_person_was_asked_counts(
    scene: Scene, monkeypatch: pytest.MonkeyPatch, change: str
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

    on_a_terminal(monkeypatch, "")
    monkeypatch.setattr(verb, "ask_yes_no", hesitates)
    expected = (0, ["suspend"]) if change == "nothing" else (4, [])
    assert (main(["replace", "b2", "--no-wait"]), service.deeds) == expected
