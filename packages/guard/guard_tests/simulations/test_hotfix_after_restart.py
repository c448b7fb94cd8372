"""Tests that a fix is deployed during an outage, even after someone has tried restarting nodes."""

import pytest

from benchmarks.comparison.cluster import EXITS_AT_START, MINUTE
from benchmarks.comparison.team import Approach, Team


@pytest.mark.extended
@pytest.mark.parametrize(
    ("restarted", "delay", "defect"),
    [
        pytest.param(2, MINUTE, "", id="the broken nodes are still restarting"),
        pytest.param(3, 5 * MINUTE, "", id="a restart of all nodes is held"),
        pytest.param(2, 260, EXITS_AT_START, id="the restart is rolling back"),
    ],
)
def test_failed_restarts_do_not_count_against_a_serial_fix(restarted, delay, defect):
    """Two nodes crash and can't start again. The team restarts ``restarted`` services, and
    ``delay`` seconds later deploys a fix to one service at a time."""
    team = Team(Approach.GUARD, 3)
    team.serial = True
    cluster = team.cluster
    source = cluster.world.aws.source

    def script():
        cluster.sleep(30)
        digest = source.resolve(cluster.original)
        if defect:
            cluster.world.service.bad[digest] = defect
        else:
            source.deleted.add(digest)  # without a defect, the image can't be pulled
        for node in cluster.nodes[1:]:
            cluster.crash(node)
        cluster.sleep(100)
        for node in cluster.nodes[-restarted:]:
            cluster.update_service(node, cluster.original)
        cluster.sleep(delay)
        team.deploy(cluster.new_image())
        assert cluster.wait_until(cluster.all_up, 10 * MINUTE), cluster.timeline()
        assert team.wait_for_jobs()

    cluster.simulate(script)
    assert not team.wrong_result
