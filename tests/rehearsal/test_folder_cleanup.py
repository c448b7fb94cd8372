"""Tests the cleanup of folders that killed rehearsals leave behind."""

from pathlib import Path

import pytest

from quorumshift_rehearsal.folder import create_locked_folder


def test_new_folder_deletes_the_data_of_dead_rehearsals_but_keeps_their_logs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A rehearsal counts as running for as long as it holds its folder's lock."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    dead, dead_lock = create_locked_folder()
    alive, alive_lock = create_locked_folder()
    for folder in (dead, alive):
        (folder / "tasks" / "disk").mkdir(parents=True)
        (folder / "lambda" / "code-1").mkdir(parents=True)
        (folder / "tasks" / "000-sample.log").write_text("it was so")
    dead_lock.close()
    _, lock = create_locked_folder()
    assert not (dead / "tasks" / "disk").exists()
    assert not (dead / "lambda" / "code-1").exists()
    assert (dead / "tasks" / "000-sample.log").exists()
    assert (alive / "tasks" / "disk").exists()
    assert (alive / "lambda" / "code-1").exists()
    alive_lock.close()
    lock.close()
