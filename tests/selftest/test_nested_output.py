"""The self-test hides the to-dos and advice of the commands that it runs for the user."""

import sys

import pytest

from quorumshift.cli.nested import run_nested
from quorumshift.domain.errors import ObservationFailed


def fake_init(monkeypatch, code):
    def main(_):
        print("TO DO: set raft.declared.empty_disk")
        print("Next: quorumshift doctor", file=sys.stderr)
        return code

    monkeypatch.setattr("quorumshift.cli.main.main", main)


def test_a_successful_command_prints_nothing(monkeypatch, capsys):
    fake_init(monkeypatch, 0)
    run_nested(["init"], pytest.fail)  # the callback only receives a failed command's output
    assert capsys.readouterr() == ("", "")


def test_a_failed_commands_output_is_saved_for_the_report(monkeypatch, capsys):
    fake_init(monkeypatch, 2)
    saved = []
    with pytest.raises(ObservationFailed):
        run_nested(["init"], saved.append)
    assert saved == ["TO DO: set raft.declared.empty_disk\nNext: quorumshift doctor\n"]
    assert capsys.readouterr() == ("", "")
