"""Rehearses deployments and disasters with the examples, and the writes that their files describe.

``test_handover.py`` and ``test_recovery.py`` give both packages the same faults.
"""

import pytest

from tests.rehearsal.command_runner import rehearse
from tests.rehearsal.quick_config import relax_alarms
from tests.servers.examples.planted import build_with_bugs
from tests.servers.examples.programs import HASHICORP, OPENRAFT, build_hashicorp, build_openraft

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

EXAMPLES = {"hashicorp": (HASHICORP, build_hashicorp), "openraft": (OPENRAFT, build_openraft)}


@pytest.fixture
def example(request, tmp_path):
    """The options that rehearse an example."""
    folder, build = EXAMPLES[request.param]
    config = tmp_path / "quorumshift.toml"
    config.write_text(relax_alarms((folder / config.name).read_text()))
    return "--config", str(config), "--command", build()


@pytest.mark.parametrize(
    ("example", "options", "exit_code", "version", "leader_changes"),
    [
        pytest.param("hashicorp", "--fault alarm@handed-over", 3, "1", 2, id="rollback-hashicorp"),
        pytest.param("openraft", "--fault alarm@handed-over", 3, "1", 2, id="rollback-openraft"),
        pytest.param(
            "openraft", "--fault kill-blue-leader@promote-2", 0, "2", 1, id="leader-killed-openraft"
        ),
    ],
    indirect=["example"],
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


@pytest.mark.parametrize("example", ["openraft"], indirect=True)
def test_writes_from_before_the_snapshot_survive_the_loss_of_every_task(example):
    code, result = rehearse(*example, "--between", "all-lost-restore")
    assert (code, result["outcome"]) == (0, "Settled"), result
    assert result["restore"]["beforeSnapshot"] > 0
    assert (result["restore"]["lost"], result["writes"]["unreadable"]) == (0, 0)


def restore_with_bug(bug):
    options = "--config", str(HASHICORP / "quorumshift.toml"), "--command", build_with_bugs(bug)
    return rehearse(*options, "--between", "all-lost-restore")


def test_a_write_that_the_snapshot_omits_is_reported_with_exit_code_5():
    """A random key might be too recent to count."""
    code, result = restore_with_bug("snapshot omits the load's first key")
    assert (code, result["restore"]["lost"]) == (5, 1), result


def test_a_restore_whose_data_never_reaches_the_other_nodes_fails():
    code, result = restore_with_bug("restore bypasses Raft")
    assert code != 0
    assert "do not stop the leader" in str(result), result


@pytest.mark.parametrize("example", ["hashicorp"], indirect=True)
def test_a_lone_survivor_brings_the_data_back(example):
    """The survivor may lack the last few writes."""
    code, result = rehearse(*example, "--between", "lost-quorum-recover")
    assert (code, result["outcome"]) == (0, "Settled"), result
    assert result["writes"]["lost"] < 5 < result["writes"]["acknowledged"]
    assert result["writes"]["unreadable"] == 0
