"""A scenario in which a pipeline pushes a bad image to the running tag, and then pushes a fix.

Run ``python -m guard_tests.rehearsal.rolling.moved_tag SERVER SHAPE``. A failure ends with a
traceback.
"""

import sys

from awsstage.core.quick import import_moto
from guard_tests.rehearsal.servers.stock import LONGEST_SECONDS
from quorumshift_rehearsal import ROLLING
from quorumshift_rehearsal.faults.table import parse_fault
from quorumshift_rehearsal.instances import read_instances
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.programs.images import NEW_TAG
from quorumshift_rehearsal.result import Outcome
from quorumshift_rehearsal.rolling.deploying import MovedTagDeployment
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import SAMPLES
from quorumshift_rehearsal.views.live import live_view
from quorumshift_rehearsal.waiting import wait_for


def deploy_tag(rehearsal, tag):
    """Return the outcome, the digests that run afterwards, and the peak number of members on a new
    digest."""
    now, world = rehearsal.running, rehearsal.world
    before, most = set(read_instances(world.directory).values()), 0
    deploying = MovedTagDeployment(now, tag)

    def ended():
        nonlocal most
        voters = {member.address for member in now.observer.snapshot().members if member.answering}
        digests = read_instances(world.directory)
        most = max(most, sum(digests[address] not in before for address in voters & digests.keys()))
        return deploying.ended()

    deploying.start()
    wait_for(world, ended, tag, LONGEST_SECONDS)
    wait_for(world, rehearsal.is_guarded, "a lock for each voter", 60)
    digests = {task.image_digest for task in now.ecs.tasks() if task.wanted}
    return deploying.outcome()[0], digests, most


def run_scenario(server, shape):
    sample, fault = SAMPLES[server], parse_fault("moved-tag")
    options = Options(
        3, 20, 50, min(sample.speed, fault.speed), fault, sample.file(), engine=ROLLING, shape=shape
    )
    with Rehearsal(options) as rehearsal, live_view(rehearsal, sys.stderr):
        rehearsal.bring_up()
        world, repository = rehearsal.world, rehearsal.configuration.names.repository
        good = set(read_instances(world.directory).values())
        with rehearsal.injector.during(fault):
            result = deploy_tag(rehearsal, NEW_TAG)
        assert result == (Outcome.ROLLED_BACK, good, 1), result

        fix = rehearsal.program.push(world, repository, "fix", "3", "normal").partition("@")[2]
        result = deploy_tag(rehearsal, "fix")
        assert result[:2] == (Outcome.DEPLOYED, {fix}), result

        load, observed = rehearsal.load.finish(quorum=True), rehearsal.observer.finish()
        print(f"{load.acknowledged} writes, {load.lost} lost; {load.failed} requests failed")
        assert load.acknowledged > 100
        assert (load.lost + load.unreadable, observed.quorum_lost_seconds) == (0, 0)


if __name__ == "__main__":
    import_moto()
    run_scenario(*sys.argv[1:])
