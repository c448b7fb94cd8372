"""Rehearses the configuration in the blue/green guide, and compares the guide's transcript.

The module is also the rehearsal's program, because a process can hold only one embedded AWS.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from quorumshift.cli.main import main
from tests.docs.blocks import ROOT, is_excerpt, iter_code_blocks, parse_console_block

pytestmark = pytest.mark.slow

GUIDE = {
    block.language: block
    for block in iter_code_blocks()
    if block.page == "docs/blue-green/getting-started.md"
}
((COMMAND, TRANSCRIPT),) = parse_console_block(GUIDE["console"])


def deploy(folder):
    from quorumshift_rehearsal.options import Options
    from quorumshift_rehearsal.run import Rehearsal

    options = Options(3, 20, 50, 60, None, folder / "quorumshift.toml")
    with Rehearsal(options) as rehearsal:
        rehearsal.bring_up()
        variables = dict(re.findall(r"(AWS_\w+)=(\S+)", rehearsal.how_to_reach()))
        with (folder / "transcript").open("w") as output:
            subprocess.run(
                [sys.executable, "-m", "quorumshift.cli.main", *COMMAND.split()],
                cwd=folder,
                env=os.environ | variables,
                stdout=output,
                stderr=output,
                check=False,
            )


def normalize_transcript(text):
    """Mask IDs, times, addresses and Raft counters. Drop the lines that depend on poll timing."""
    text = re.sub(r"(?m)^ +\d+:\d\d  (traffic|votes|stage|raft) .*\n", "", text)
    text = re.sub(r"sha256:\w+|\bd-[A-Z0-9]{9}|[\d-]+T[\d:]+Z|\b\d+:\d\d\b", "_", text)
    text = re.sub(r"127(\.\d+){3}|(term|revision) \d+", "_", text)
    text = text.replace("the number of keys", "the hash of the keys")  # etcd 3.5.1
    return re.sub(r"(…\n)+", "…\n", re.sub(r" +", " ", text))


def test_the_guide_deploys_as_its_transcript_shows(tmp_path, monkeypatch):
    (folder := tmp_path / "orders").mkdir()
    monkeypatch.chdir(folder)
    assert main(["init", "--server", "etcd"]) == 0
    (folder / "quorumshift.toml").write_text(GUIDE["toml"].text)
    subprocess.run([sys.executable, "-m", __name__, str(folder)], cwd=ROOT, check=True)
    printed = (folder / "transcript").read_text()
    assert is_excerpt(normalize_transcript(TRANSCRIPT), normalize_transcript(printed)), printed


if __name__ == "__main__":
    deploy(Path(sys.argv[1]))
