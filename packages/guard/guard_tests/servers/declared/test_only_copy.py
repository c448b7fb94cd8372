"""Tests that a configuration with the broken OpenSearch check of 0.4.0 to 0.6.0 is offered a fix.

The check is meant to keep a node running while it has the only copy of a shard.
"""

import re
from dataclasses import replace

import pytest

from guard_tests.cli.guarded_account import GuardedAccount
from guard_tests.servers.declared.replay import (
    NODE,
    ReplayedNodes,
    load_declaration,
    load_responses,
)
from quorumshift.adapters.aws.client import Client
from quorumshift.cli.main import main
from quorumshift.config import load
from quorumshift_guard.servers.declared.control import CallResult, DeclaredNodes
from tests.cli.accounts import REGION
from tests.docs.blocks import ROOT

pytestmark = pytest.mark.extended

RELEASED = (ROOT / "tests/releases/0.4.0/declared.toml").read_text()
FAILURE = "FAIL only copy of a shard"
LIST_KEY_PATTERN = r"(?ms)^ *{} = \[$.*?^ *\]$"


@pytest.fixture
def file(tmp_path):
    (file := tmp_path / "quorumshift.toml").write_text(RELEASED)
    return file


@pytest.fixture
def output_of(file, monkeypatch, capsys):
    account = GuardedAccount()
    monkeypatch.setattr(
        "quorumshift.adapters.aws.account.Account.client",
        lambda _, service, *more, **named: Client(lambda: account.api(service)),
    )

    def run(command):
        main([*command.split(), "--config", str(file), "--region", REGION])
        return "".join(capsys.readouterr())

    return run


def paste_suggested_checks(output, file):
    """Copy the ``spare`` and ``drained`` checks from a command's output into the configuration."""
    for pattern in map(LIST_KEY_PATTERN.format, ("spare", "drained")):
        text = file.read_text()
        file.write_text(text.replace(re.search(pattern, text)[0], re.search(pattern, output)[0]))


@pytest.mark.parametrize("command", ["doctor", "install --dry-run"])
def test_suggested_checks_detect_the_only_copy_of_a_shard(file, output_of, command):
    output = output_of(command)
    assert FAILURE in output

    paste_suggested_checks(output, file)

    assert FAILURE not in output_of("doctor")
    for situation, is_safe in (("healthy", True), ("only-copy", False)):
        nodes = ReplayedNodes(load(file).raft.options, load_responses("opensearch", situation))
        assert nodes.run_checks("spare", NODE).passed is is_safe
        assert nodes.run_checks("drained", NODE).passed is is_safe


def test_broken_check_is_found_in_an_edited_preset_and_the_fix_keeps_custom_checks(file, output_of):
    own_check = '/backup unless "état"'
    edited = RELEASED.replace('server = "opensearch"', "").replace("shards.*[]", "shards.* []")
    file.write_text(edited.replace("spare = [", f"spare = [\n'{own_check}',"))
    before = load(file).raft.options

    paste_suggested_checks(output_of("doctor"), file)

    current = load_declaration("opensearch", empty_disks=True)
    expected = replace(before, spare=f"{own_check}\n{current.spare}", drained=current.drained)
    assert load(file).raft.options == expected


def test_raft_check_fails_although_every_node_passes_the_broken_check(file, monkeypatch, capsys):
    def respond(self, method, address, path, body=None):
        recorded = path.replace("filter_path=**", "filter_path=cluster_uuid,**")
        status, text = load_responses("opensearch", "healthy").get(recorded, (404, ""))
        return CallResult(False, path), status, text.encode()

    monkeypatch.setattr(DeclaredNodes, "_send_http", respond)
    command = ["raft", "check", "--dialect", "declared", "--api", str(file), "127.0.0.1:9200"]
    assert main(command) == 4  # a check failed
    paste_suggested_checks(capsys.readouterr().out, file)
    assert main(command) == 0
