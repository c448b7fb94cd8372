"""A pipeline pushes a bad image to the tag that runs, and then its fix. Arguments: a server, and a
shape. It fails with a traceback."""

from __future__ import annotations

import sys

from awsstage.core.quick import import_moto
from quorumshift_rehearsal import ROLLING
from quorumshift_rehearsal.faults.table import parse_fault
from quorumshift_rehearsal.instances import read_instances
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.programs.images import NEW_TAG
from quorumshift_rehearsal.result import Outcome
from quorumshift_rehearsal.rolling.deploying import ByTag
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import SAMPLES
from quorumshift_rehearsal.views.live import live_view
from quorumshift_rehearsal.waiting import wait_for
from tests.rehearsal.stock import LONGEST_SECONDS


def deploy(rehearsal, tag):
    """Returns the outcome, the digests that run then, and how many voters another one had."""
    now, world = rehearsal.running, rehearsal.world
    before, most = set(read_instances(world.directory).values()), 0
    deploying = ByTag(now, tag)

    def ended():
        nonlocal most
        voters = {one.address for one in now.observer.snapshot().members if one.answering}
        runs = read_instances(world.directory)
        most = max(most, sum(runs[at] not in before for at in voters & runs.keys()))
        return deploying.ended()

    deploying.start()
    wait_for(world, ended, tag, LONGEST_SECONDS)
    wait_for(world, rehearsal.is_guarded, "a lock for each voter", 60)
    runs = {one.image_digest for one in now.ecs.tasks() if one.wanted}
    return deploying.outcome()[0], runs, most


def play(server, shape):
    sample, fault = SAMPLES[server], parse_fault("moved-tag")
    options = Options(
        3, 20, 50, min(sample.speed, fault.speed), fault, sample.file(), engine=ROLLING, shape=shape
    )
    with Rehearsal(options) as rehearsal, live_view(rehearsal, sys.stderr):
        rehearsal.bring_up()
        world, repository = rehearsal.world, rehearsal.configuration.names.repository
        good = set(read_instances(world.directory).values())
        with rehearsal.injector.during(fault):
            found = deploy(rehearsal, NEW_TAG)
        assert found == (Outcome.ROLLED_BACK, good, 1), found

        fix = rehearsal.program.push(world, repository, "fix", "3", "normal").partition("@")[2]
        found = deploy(rehearsal, "fix")
        assert found[:2] == (Outcome.DEPLOYED, {fix}), found

        load, seen = rehearsal.load.finish(quorum=True), rehearsal.observer.finish()
        print(f"{load.acknowledged} writes, {load.lost} lost; {load.failed} requests failed")
        assert load.acknowledged > 100
        assert (load.lost + load.unreadable, seen.quorum_lost_seconds) == (0, 0)


if __name__ == "__main__":
    import_moto()
    play(*sys.argv[1:])
