"""Stands in for ``npx aws-cdk deploy`` and ``npx aws-cdk destroy`` on the simulated AWS."""

from __future__ import annotations

import argparse
import functools
import os
from pathlib import Path
from types import SimpleNamespace

import botocore.session
from botocore.config import Config

from awsstage.cloudformation.provision import ProvisionFailed, provision


@functools.cache
def client(service):
    """The simulated CloudFormation responds only when an operation has ended, so don't time out."""
    config = Config(read_timeout=None, retries={"total_max_attempts": 1})
    endpoint = os.environ["AWS_ENDPOINT_URL"]
    session = botocore.session.get_session()
    return session.create_client(service, endpoint_url=endpoint, config=config)


def main():
    parser = argparse.ArgumentParser(prog="npx")
    parser.add_argument("package", choices=["aws-cdk"])
    commands = parser.add_subparsers(dest="command", required=True)
    deploy, destroy = commands.add_parser("deploy"), commands.add_parser("destroy")
    deploy.add_argument("--all", action="store_true", required=True)
    destroy.add_argument("stacks", nargs="+", help="deleted in the order given")
    for command in (deploy, destroy):
        command.add_argument("--app", type=Path, required=True)
    options = parser.parse_args()
    if options.command == "deploy":
        try:
            provision(SimpleNamespace(client=client), options.app)
        except ProvisionFailed as error:
            parser.exit(1, f"{error}\n")
        print("All stacks are up to date.")
        return
    for stack in options.stacks:
        client("cloudformation").delete_stack(StackName=stack)
        print(f"{stack}: destroyed")


if __name__ == "__main__":
    main()
