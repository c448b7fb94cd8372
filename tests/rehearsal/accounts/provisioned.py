"""Provision an assembly into an embedded AWS of its own and print what the doctor finds, as JSON.

Arguments: the assembly's folder, and the configuration that it was made from. It needs a process of
its own, because other tests use the stack's names and ports.
"""

import json
import sys
import tempfile
from pathlib import Path

from awsstage.cloudformation.provision import ProvisionFailed, provision
from awsstage.codedeploy.engine import CodeDeployEngine
from awsstage.core.block import take_block
from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.elb.engine import BalancerEngine
from awsstage.server import EmbeddedAws
from quorumshift.config import load
from quorumshift_rehearsal.programs import images
from tests.rehearsal.accounts.doctor_runner import break_resources, run_doctor


def main(assembly: Path, configuration: Path) -> None:
    """Print ``{"errors", "doctor"}``, or ``{"failed"}`` if provisioning fails.

    ``doctor`` has the findings before provisioning (``bare``), after it (``fit``), and after some
    resources were broken (``spoilt``).
    """
    names = load(configuration).names
    with tempfile.TemporaryDirectory() as folder:
        world = World(block=take_block(), speed=60, directory=Path(folder))
        aws = EmbeddedAws(world, [BalancerEngine(world), EcsEngine(world), CodeDeployEngine(world)])
        try:
            aws.start()
            images.push(world, names.repository, "v1", version="1", behaviour="exit")
            doctor = {"bare": run_doctor(world, configuration)}
            try:
                provision(world, assembly)
            except ProvisionFailed as error:
                print(json.dumps({"failed": str(error)}))
                return
            errors = [event.text for event in world.events.all("error")]
            doctor["fit"] = run_doctor(world, configuration)
            break_resources(world, names)
            doctor["spoilt"] = run_doctor(world, configuration)
            print(json.dumps({"errors": errors, "doctor": doctor}, default=str))
        finally:
            aws.stop()
            world.processes.close()


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
