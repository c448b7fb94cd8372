"""Runs docs/guard/try-it.md in the playground, with real etcd and no user namespaces."""

import contextlib
import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from awsstage.testing.service import until
from tests.docs.blocks import list_section_commands
from tests.rehearsal.plain_container import without_user_namespaces

PAGE = "docs/guard/try-it.md"
COMMAND = (sys.executable, "-m", "quorumshift.cli.main")


def run_and_confirm(command, **options):
    """Run the command in a terminal, and answer its question with y."""
    parent_fd, child_fd = os.openpty()
    with open(parent_fd, "r+b", buffering=0) as terminal, ThreadPoolExecutor() as reader:
        screen = reader.submit(read_until_closed, terminal)
        with open(child_fd, "r+b", buffering=0) as tty:
            terminal.write(b"y\n")
            process = subprocess.run(
                command, stdin=tty, stdout=subprocess.PIPE, stderr=tty, text=True, **options
            )
        process.stderr = screen.result()
    return process


def read_until_closed(terminal):
    output = b""
    with contextlib.suppress(OSError):  # Linux reports the end as EIO
        while chunk := terminal.read(4096):
            output += chunk
    return output.decode()


@pytest.mark.slow
def test_a_good_version_is_deployed_and_a_bad_one_is_rolled_back(tmp_path):
    (start,) = list_section_commands(PAGE, "1. Start the playground")
    playground = without_user_namespaces([*COMMAND, *start[1:]])
    log, environment = tmp_path / "playground.log", dict(os.environ)

    def run(words, code=0):
        done = run_and_confirm([*COMMAND, *words[1:]], cwd=tmp_path, env=environment)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout

    def step(heading, code=0):
        return "".join(run(words, code) for words in list_section_commands(PAGE, heading))

    with (
        log.open("w") as out,
        subprocess.Popen(playground, cwd=tmp_path, stdout=out, stderr=out) as process,
        ThreadPoolExecutor() as third_terminal,
    ):
        try:
            until(lambda: "Ctrl-C" in log.read_text() or process.poll() is not None, 300)
            assert process.poll() is None, log.read_text()
            environment |= re.findall(r"(AWS_\w+)=(\S+)", log.read_text())
            assert "Guarded: 3 of 3 voters are locked" in step("2. Install the guard")

            good = third_terminal.submit(step, "3. Deploy a good version")
            until(lambda: good.done() or "baking" in run(["quorumshift", "status"]), 300)
            step("Watch or skip the bake")
            assert "Deployed" in good.result()

            bad = step("4. Deploy a bad version", 3)  # exit code 3: rolled back
            title = r"Rolled back to etcd\S+: etcd:bad failed on node-\d\s\(TasksDoNotStart\)"
            assert re.search(title, bad), bad
            printed = step("5. Find out why")
        finally:
            process.terminate()
    assert process.returncode == 0, log.read_text()
    assert len(re.findall(r"node-\d:2 +(?:voter|leader) +locked", printed)) == 3, printed
    actions = re.findall(r"(?m)^[\d-]+ [\d:]+ +(release|roll back|skip baking) ", printed)[::-1]
    assert actions[:6] == ["release", "skip baking", *["release"] * 3, "roll back"], printed
    # The report quotes the bad version's log.
    assert "flag provided but not defined" in (tmp_path / "rollback.html").read_text()
    assert "| The cluster is available." in log.read_text()
