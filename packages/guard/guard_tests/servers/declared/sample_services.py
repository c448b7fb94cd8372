"""Fake AWS accounts with ECS services, for testing ``init`` and ``doctor`` on declared servers."""

import json
import re

from guard_tests.simulations.accounts import RollingAccount
from guard_tests.simulations.configuration_files import NODES
from tests.cli.running import run_in_account


def get_suggested_sidecars(account, file):
    """Run ``doctor``, and return the container definitions that it prints and its whole output."""
    output = run_in_account(account, file, "doctor")[1]
    (lines,) = re.findall(r"in containerDefinitions:\n((?: +\{.*\n)+)", output)
    assert not re.search(r"[$%]\{", lines), "Terraform would fill that in"
    return json.loads(f"[{lines}]"), " ".join(output.split())


ALL_SERVICES = f"main/{','.join(NODES)}"


def make_account_with_image(image, port):
    """Return an account with one service per node, each of which runs ``image``."""
    account = RollingAccount(*NODES)
    for name in NODES:
        account.app_of(name).update(image=image, portMappings=[{"containerPort": port}])
    return account


def make_single_service_account(
    count=3, image="acme/own:1", ports=(), least=66, most=100, **container
):
    """Return an account whose service ``db`` runs ``count`` nodes.

    ``least`` and ``most`` are its ``minimumHealthyPercent`` and ``maximumPercent``.
    """
    account = RollingAccount("db")
    port_mappings = [{"containerPort": port} for port in ports]
    account.app_of("db").update(image=image, portMappings=port_mappings, environment=[])
    account.app_of("db").update(container)
    account.services["db"]["desiredCount"] = count
    account.services["db"]["deploymentConfiguration"].update(
        minimumHealthyPercent=least, maximumPercent=most
    )
    return account
