"""Installs a configuration in a simulated AWS account, and prints ``doctor``'s failures as JSON.

The argument is the configuration file. This runs in its own process, because a process can have
only one simulated account. The tasks run no server.
"""

import json
import sys
import tempfile
from pathlib import Path

from awsstage.cloudformation.provision import provision
from awsstage.codedeploy.engine import CodeDeployEngine
from awsstage.core.block import take_block
from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.elb.engine import BalancerEngine
from awsstage.server import EmbeddedAws
from quorumshift.config import Configuration, load
from quorumshift_rehearsal.programs import images
from quorumshift_rehearsal.synthesis import get_assembly
from tests.rehearsal.accounts.doctor_runner import run_doctor

DATABASE_LOGIN = {"host": "127.0.0.1", "port": 9, "username": "u", "password": "p", "dbname": "d"}


def create_prerequisites(world: World, configuration: Configuration) -> None:
    """Create what the manual tells users to create before they install."""
    repository = configuration.names.repository
    tag = configuration.service.image_tag
    images.push_command(world, repository, tag, version="1", command=("sleep", "infinity"))
    world.client("ecr").put_image_tag_mutability(
        repositoryName=repository, imageTagMutability="IMMUTABLE"
    )
    world.client("iam").create_open_id_connect_provider(
        Url="https://token.actions.githubusercontent.com", ClientIDList=["sts.amazonaws.com"]
    )
    database = configuration.database
    for name in filter(None, (database.secret, database.reader_secret, configuration.raft.secret)):
        world.client("secretsmanager").create_secret(
            Name=name, SecretString=json.dumps(DATABASE_LOGIN)
        )


def main(file: Path) -> None:
    """Print the failed checks ``before`` and ``after`` the stacks are created."""
    assembly = get_assembly(file, {}, lambda text: print(text, file=sys.stderr))
    with tempfile.TemporaryDirectory() as folder:
        world = World(block=take_block(), speed=1, directory=Path(folder))
        aws = EmbeddedAws(world, [BalancerEngine(world), EcsEngine(world), CodeDeployEngine(world)])
        try:
            aws.start()
            create_prerequisites(world, load(file))
            before = run_doctor(world, file)["ng"]
            provision(world, assembly)
            print(json.dumps({"before": before, "after": run_doctor(world, file)["ng"]}))
        finally:
            aws.stop()
            world.processes.close()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
