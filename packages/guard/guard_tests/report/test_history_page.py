"""Tests the page that ``quorumshift history`` prints for a guard."""

import pytest

from guard_tests.simulations.daily_snapshots import open_terminal_with_snapshots
from tests.adapters.aws.api import make_client_error


@pytest.mark.extended
def test_history_lists_the_deployments_even_if_the_restores_cannot_be_read(tmp_path):
    def deny(**_):
        raise make_client_error("AccessDeniedException")

    with open_terminal_with_snapshots(tmp_path) as (cli, _):
        cli.run(0, "deploy --image v2 --yes --description menu")
        assert "Could not" not in cli.run(0, "history")
        cli.world.aws.operations["dynamodb"]["get_item"] = deny
        output = cli.run(0, "history")
        assert "Could not list the restores: " in output
        assert "Deployed" in output
        assert output.endswith(" menu")
