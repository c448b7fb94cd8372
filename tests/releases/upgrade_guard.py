"""Upgrades an earlier release's guard under load, while the guard holds a deployment.

The arguments are that release's checkout and a working folder. The embedded AWS enforces the roles'
IAM permissions.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from awsstage.cloudformation.provision import ProvisionFailed, provision
from awsstage.core.quick import import_moto
from guard_tests.rehearsal.servers.stock import LONGEST_SECONDS
from quorumshift.domain.releases import is_too_old
from quorumshift_rehearsal import ROLLING, run
from quorumshift_rehearsal.instances import read_instances
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.programs.images import NEW_TAG
from quorumshift_rehearsal.result import Outcome
from quorumshift_rehearsal.rolling.deploying import ExternalDeployment
from quorumshift_rehearsal.rolling.shapes import SERVICE_PER_NODE
from quorumshift_rehearsal.waiting import wait_for
from tests.releases.upgrade import Upgrade, read_release_version

SPEED = 30.0
FIRST_RELEASE_WITH_A_TABLE = "0.4.0"
UPDATED = "the stack is updated"


class GuardUpgrade(run.Rehearsal):
    """A rehearsal that starts with the guard of the release in ``checkout``."""

    command, expect_refusal = Upgrade.command, Upgrade.expect_refusal

    def __init__(self, checkout: Path, folder: Path) -> None:
        shape = {"engine": ROLLING, "shape": SERVICE_PER_NODE}
        file = checkout / "examples" / "etcd" / "quorumshift.toml"
        super().__init__(Options(3, 20, 50, SPEED, None, file, **shape))
        self._checkout, self._folder = checkout, folder

    def _assembly(self, changed):
        return Upgrade._old_assembly(self)

    def deploy(self, tag: str) -> Outcome:
        deploying = ExternalDeployment(self.running, tag)
        deploying.start()
        wait_for(self.world, deploying.ended, tag, LONGEST_SECONDS)
        return deploying.outcome()[0]

    def status(self):
        try:
            return self.command("status")
        except subprocess.CalledProcessError as error:  # it exits with 1 during a hold
            return json.loads(error.stdout)

    def fail_without_dynamodb(self, new_assembly: Path) -> None:
        """Check that the update fails while DynamoDB is unreachable, and that the restored old
        functions work without DynamoDB."""
        world = self.world
        self.running.aws.outage.unrouted.add("dynamodb")
        with pytest.raises(ProvisionFailed, match=r"endpoint com\.amazonaws\.REGION\.dynamodb"):
            provision(world, new_assembly)
        assert world.client("dynamodb").list_tables()["TableNames"] == []
        reconciler = self.configuration.names.function("Keep")
        assert "FunctionError" not in world.client("lambda").invoke(FunctionName=reconciler)
        self.running.aws.outage.unrouted.clear()

    def rehearse(self) -> None:
        self.bring_up()
        world, repository = self.world, self.configuration.names.repository
        good = set(read_instances(world.directory).values())
        self.program.push(world, repository, "bad", "2", "exit")
        assert self.deploy("bad") is Outcome.FAILED
        version = read_release_version(self._checkout)
        if is_too_old(version):
            self.expect_refusal("stop", "--no-wait")

        new_assembly = run.Rehearsal._assembly(self, {})
        if is_too_old(version, FIRST_RELEASE_WITH_A_TABLE):
            self.fail_without_dynamodb(new_assembly)

        provision(world, new_assembly)
        world.events.say("stage", UPDATED)
        assert self.status()["hold"] is not None
        self.command("stop", "--no-wait")
        wait_for(world, self.is_guarded, "the rollback", LONGEST_SECONDS)
        wait_for(world, lambda: not self.status()["deployment"], "its end", LONGEST_SECONDS)
        assert set(read_instances(world.directory).values()) == good

        assert self.deploy(NEW_TAG) is Outcome.DEPLOYED
        assert self.command("rollback", "--yes")["ending"] == "deployed"
        load, observed = self.load.finish(quorum=True), self.observer.finish()
        assert (load.lost, observed.quorum_lost_seconds, load.version_served) == (0, 0, "1")


if __name__ == "__main__":
    import_moto()
    with GuardUpgrade(*map(Path, sys.argv[1:])) as upgrade:
        upgrade.world.events.listen(lambda event: print(event.text, file=sys.stderr, flush=True))
        upgrade.rehearse()
