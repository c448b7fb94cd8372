"""Tests which options ``rehearse --playground`` accepts, without starting the playground."""

import pytest

from quorumshift.cli.main import main

pytestmark = pytest.mark.extended  # the playground is slow to import


@pytest.mark.parametrize(
    ("options", "exit_code"), [([], 0), (["--debug"], 0), (["--nodes", "5"], 2), (["--keep"], 2)]
)
def test_the_playground_starts_only_without_other_options(options, exit_code, monkeypatch):
    starts = []
    monkeypatch.setattr("quorumshift_rehearsal.playground.play", lambda *_: starts.append(True))
    assert main(["rehearse", "--playground", *options]) == exit_code
    assert bool(starts) == (exit_code == 0)


def test_only_the_empty_playground_takes_a_command(monkeypatch):
    commands = []
    monkeypatch.setattr(
        "quorumshift_rehearsal.playground.play_empty", lambda *given: commands.append(given[2])
    )
    assert main(["rehearse", "--playground", "--command", "./node"]) == 2
    assert main(["rehearse", "--playground", "--empty", "--command", "./node"]) == 0
    assert commands == [("./node",)]
