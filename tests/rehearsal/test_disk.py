"""Tests that a rehearsal reports a full disk as the cause of a failure."""

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from awsstage.core.disk import MIN_FREE_BYTES, explain_full_disk
from quorumshift.cli.main import main


def set_free_disk_bytes(monkeypatch: pytest.MonkeyPatch, free: int) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=free))


def test_rehearse_refuses_to_start_with_too_little_disk_space(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    set_free_disk_bytes(monkeypatch, MIN_FREE_BYTES - 1)
    assert main(["rehearse"]) == 2
    said = capsys.readouterr().err
    # MIN_FREE_BYTES is 512 MiB.
    assert "(511 MiB free, 512 MiB required). Free up space" in said
    assert len(said.splitlines()) == 1


def test_error_caused_by_enospc_is_explained_as_a_full_disk(tmp_path: Path) -> None:
    broken = RuntimeError("the load told nothing")
    try:
        Path("/dev/full").write_text("a log line")
    except OSError as error:
        broken.__cause__ = error
    assert explain_full_disk(broken, tmp_path) == (
        f"no disk space left in {tmp_path}. Free up space, then try again"
    )


def test_child_process_failure_is_blamed_on_the_disk_only_if_space_is_low(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    set_free_disk_bytes(monkeypatch, 4096)
    assert "no disk space left" in explain_full_disk(
        RuntimeError("ended with exit code 1"), tmp_path
    )
    set_free_disk_bytes(monkeypatch, MIN_FREE_BYTES)
    assert explain_full_disk(RuntimeError("ended with exit code 1"), tmp_path) == ""
