"""Rehearses deployments and disasters with each example, and the writes that its file describes."""

import pytest

from tests.rehearsal.command_runner import rehearse
from tests.rehearsal.quick_config import relax_alarms
from tests.servers.examples.planted import BUGS, build_with_bug
from tests.servers.examples.programs import HASHICORP, OPENRAFT, build_hashicorp, build_openraft

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

EXAMPLES = {"hashicorp": (HASHICORP, build_hashicorp), "openraft": (OPENRAFT, build_openraft)}


@pytest.fixture(params=EXAMPLES)
def example(request, tmp_path):
    """The options that rehearse an example."""
    folder, build = EXAMPLES[request.param]
    config = tmp_path / "quorumshift.toml"
    config.write_text(relax_alarms((folder / config.name).read_text()))
    return "--config", str(config), "--command", build()


@pytest.mark.parametrize(
    ("options", "exit_code", "version", "leader_changes"),
    [
        pytest.param("", 0, "2", 1, id="deployment"),
        pytest.param("--fault alarm@handed-over", 3, "1", 2, id="late-rollback"),
        pytest.param("--fault kill-blue-leader@promote-2", 0, "2", 1, id="leader-killed"),
    ],
)
def test_no_acknowledged_write_is_lost(example, options, exit_code, version, leader_changes):
    """Version "1" is blue and "2" is green. The faults trigger an alarm after the handover, or kill
    the blue leader at the second promotion."""
    code, result = rehearse(*example, *options.split())
    assert (code, result["versionServed"]) == (exit_code, version), result
    assert result["writes"]["acknowledged"] > 100
    assert (result["writes"]["lost"], result["writes"]["unreadable"]) == (0, 0)
    assert result["leader"]["changes"] >= leader_changes
    assert result["quorum"] == {"measured": True, "lostSeconds": 0, "lostAtEnd": False}
    if "kill" not in options:
        assert result["requests"]["errors"] == []


def test_writes_from_before_the_snapshot_survive_the_loss_of_every_task(example):
    code, result = rehearse(*example, "--between", "all-lost-restore")
    assert (code, result["outcome"]) == (0, "Settled"), result
    assert result["restore"]["beforeSnapshot"] > 0
    assert (result["restore"]["lost"], result["writes"]["unreadable"]) == (0, 0)


def test_a_write_that_the_snapshot_omits_is_reported_with_exit_code_5(tmp_path, monkeypatch):
    """The planted bug omits the load's first key, because a random key might be too recent to
    count."""
    file, old, new = BUGS["snapshot omits a key"]
    new = new.replace(
        "delete(items, key); break", 'if key[len(key)-8:] == "00000000" { delete(items, key) }'
    )
    monkeypatch.setitem(BUGS, "snapshot omits the first key", (file, old, new))
    program = build_with_bug("snapshot omits the first key", tmp_path)
    options = "--config", str(tmp_path / "quorumshift.toml"), "--command", program
    code, result = rehearse(*options, "--between", "all-lost-restore")
    assert (code, result["restore"]["lost"]) == (5, 1), result


def test_a_restore_whose_data_never_reaches_the_other_nodes_fails(tmp_path):
    program = build_with_bug("restore bypasses the log", tmp_path)
    options = "--config", str(tmp_path / "quorumshift.toml"), "--command", program
    code, result = rehearse(*options, "--between", "all-lost-restore")
    assert code != 0
    assert "do not stop the leader" in str(result), result


def test_a_lone_survivor_brings_the_data_back(example):
    """The survivor may lack the last few writes."""
    code, result = rehearse(*example, "--between", "lost-quorum-recover")
    assert (code, result["outcome"]) == (0, "Settled"), result
    assert result["writes"]["lost"] < 5 < result["writes"]["acknowledged"]
    assert result["writes"]["unreadable"] == 0
