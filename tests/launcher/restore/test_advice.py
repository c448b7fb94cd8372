"""Tests what the alerts, ``status`` and ``replace`` say during a restore, on the model."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.reconciler.gaps import QUORUM_LOST, RESTORE_UNFINISHED, find_gaps
from quorumshift.domain.reconciler.repair import why_not_replaceable
from quorumshift.usecases.repairs.reconcile import Reconciler
from tests.launcher.restore.bench import AFTER, BEFORE, Killed
from tests.launcher.restore.model import ModelBench
from tests.launcher.restore.on_call.terminal import Terminal

STEPS = {
    "marked": ("mark_restore", AFTER, 900),
    "shrinking": ("remove", AFTER, 900),
    "fenced": ("fence", AFTER, 120),
    "restored": ("stop_task", BEFORE, 900),
}
"""The call at which a restore has reached each step, and the seconds after which it's overdue."""


def stop_restore_at(step):
    bench = ModelBench()
    bench.delete_a_key_after_a_snapshot()
    bench.fail_once(*STEPS[step][:2], Killed())
    with pytest.raises(Killed):
        bench.run_command()
    return bench


@pytest.mark.parametrize("step", STEPS)
def test_a_restore_is_a_gap_only_once_it_is_overdue(step):
    bench = stop_restore_at(step)
    bench.sleep(STEPS[step][2] - 1)
    assert find_gaps(bench.observe(), bench.policy) == ()
    bench.sleep(1)
    assert [gap.code for gap in find_gaps(bench.observe(), bench.policy)] == [RESTORE_UNFINISHED]


def test_the_mark_of_an_earlier_release_is_overdue_because_it_has_no_time():
    bench = stop_restore_at("marked")
    for member in bench.working_cluster().members.values():
        member["peerURLs"] = [member["peerURLs"][0].partition("&began=")[0]]
    assert [gap.code for gap in find_gaps(bench.observe(), bench.policy)] == [RESTORE_UNFINISHED]


def test_a_quorum_that_is_lost_during_a_restore_is_a_gap_at_once():
    bench = stop_restore_at("shrinking")
    bench.end_task(bench.observe().voters[0].address)
    assert [gap.code for gap in find_gaps(bench.observe(), bench.policy)] == [QUORUM_LOST]


@pytest.mark.parametrize("step", STEPS)
def test_no_message_that_is_read_later_has_the_command_that_would_repeat_the_restore(step):
    bench = stop_restore_at(step)
    bench.sleep(900)
    cluster = bench.observe()
    (gap,) = find_gaps(cluster, bench.policy)
    for text in (gap.sentence, *cluster.unsupported):
        assert "`quorumshift status`" in text
        assert "--overwrite" not in text


@pytest.mark.parametrize("step", STEPS)
def test_the_reconciler_does_not_alert_because_a_restore_blocks_it(step):
    bench = stop_restore_at(step)
    cluster = bench.observe()
    locked = tuple(replace(node, locked_until=cluster.at + 86_400) for node in cluster.nodes)
    handover = SimpleNamespace(
        find_active_deployment=lambda: "",
        observe=lambda deployment: ClusterState(replace(cluster, nodes=locked), stopped=False),
    )
    result = Reconciler(handover, None, bench.connect().dialect, bench.policy).reconcile()
    assert "has not finished" in result.reason
    assert (result.started, result.needs_alert, result.blocked) == ("", False, False)


@pytest.mark.parametrize("step", STEPS)
def test_no_node_can_be_replaced_during_a_restore(step):
    bench = stop_restore_at(step)
    cluster, dialect = bench.observe(), bench.connect().dialect
    for node in cluster.nodes:
        assert "has not finished" in why_not_replaceable(cluster, node, dialect, bench.policy)


@pytest.mark.extended
def test_status_advises_the_manuals_steps_for_a_full_database():
    bench = ModelBench()
    bench.working_cluster().alarms.append("memberID:3 alarm:NOSPACE ")
    page = Terminal(bench).run("quorumshift status").text
    assert "`quorumshift manual recovery#the-database-is-full`" in page
    assert "do not deploy" not in page

    bench.working_cluster().alarms.append("memberID:3 alarm:CORRUPT ")
    assert "do not deploy" in Terminal(bench).run("quorumshift status").text


@pytest.mark.parametrize("voters", [1, 2])
def test_status_advises_no_deployment_while_the_restored_cluster_grows_back(voters):
    bench = ModelBench()
    bench.delete_a_key_after_a_snapshot()
    assert bench.run_command().done
    if voters == 2:  # the old leader's replacement hasn't started
        bench.size = 2
        bench.regrow()
        bench.size = 3
    assert len(bench.observe().voters) == voters
    status = Terminal(bench).run("quorumshift status").text
    assert "wait for the other tasks to start and join" in status
    assert "--allow-degraded" not in status


def test_status_still_advises_a_hotfix_if_a_failed_task_is_not_replaced():
    bench = ModelBench()
    bench.end_task(bench.list_running()[-1])
    assert "--allow-degraded" in Terminal(bench).run("quorumshift status").text
