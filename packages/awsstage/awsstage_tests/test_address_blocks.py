"""Tests that each simulator gets exclusive use of a block of loopback addresses."""

import contextlib
import os
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from awsstage.core.block import BLOCKS, Block, take_block
from awsstage.core.preflight import CannotStart, check_ports

_HOLD_BLOCK_SCRIPT = """
import sys
from awsstage.core.block import take_block
block = take_block()
print(block.prefix, flush=True)
sys.stdin.read()
"""


def test_a_block_is_locked_across_processes_with_different_home_and_temp_folders(
    tmp_path: Path,
) -> None:
    places = {"HOME": str(tmp_path), "TMPDIR": str(tmp_path), "XDG_RUNTIME_DIR": str(tmp_path)}
    with subprocess.Popen(
        [sys.executable, "-c", _HOLD_BLOCK_SCRIPT],
        env={**os.environ, **places},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as other:
        try:
            assert other.stdout is not None
            theirs = other.stdout.readline().strip()
            assert theirs in {f"127.72.{number}" for number in BLOCKS}
            ours = take_block()
            with contextlib.closing(ours.lock):
                assert ours.prefix != theirs
        finally:
            other.kill()
            other.wait(10)
    again = take_block(_accept_only_prefix(theirs))  # the kernel released the killed process's lock
    again.lock.close()


def test_a_block_whose_port_is_in_use_is_skipped() -> None:
    first = take_block()
    first.lock.close()

    def check(block: Block) -> None:
        check_ports([(block.task(0), port)])

    with socket.socket() as taken:
        taken.bind((first.task(0), 0))
        port = taken.getsockname()[1]
        taken.listen(1)
        second = take_block(check)
    second.lock.close()
    assert second.prefix != first.prefix


def test_take_block_raises_the_check_error_if_no_block_is_usable() -> None:
    def check(block: Block) -> None:
        raise CannotStart(f"port 4566 of {block.aws} cannot be used")

    with pytest.raises(CannotStart, match=r"port 4566 of 127\.72\.\d+\.1 cannot be used"):
        take_block(check)


def _accept_only_prefix(prefix: str) -> Callable[[Block], None]:
    def check(block: Block) -> None:
        if block.prefix != prefix:
            raise CannotStart(f"{block.prefix} is not {prefix}")

    return check
