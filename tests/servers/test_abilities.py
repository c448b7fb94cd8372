"""Tests that each server's client implements exactly the interfaces that it declares."""

from dataclasses import replace

import pytest

from quorumshift import registry
from quorumshift.adapters.access import Access
from quorumshift.config import load
from quorumshift.config.settings import Settings
from quorumshift.domain.cluster.abilities import Ability
from quorumshift.ports.raft import (
    Comparing,
    Fencing,
    HasQuota,
    Ready,
    RestoreInspector,
)
from quorumshift.servers.http.mapped import MappedRaft
from tests.synthesized import SNAKETRON

METHODS = {
    Ability.COMPARE: Comparing.compare,
    Ability.FENCE: Fencing.fence,
    Ability.INSPECT_SNAPSHOTS: RestoreInspector.read_snapshot_version,
    Ability.OBSERVE_TASKS: Ready.observe_tasks,
    Ability.REPORT_USAGE: HasQuota.fetch_usage,
}


def list_implemented(client):
    return {ability for ability in Ability if hasattr(client, METHODS[ability].__name__)}


@pytest.mark.parametrize("name", registry.SERVERS)
def test_a_client_has_the_abilities_of_its_kind(name):
    kind = registry.server_kind(name)
    table = kind.own_keys.table
    settings = replace(
        Settings.unprovisioned(load(SNAKETRON)), dialect=name, raft_options=table and table()
    )
    client = kind.client(settings, Access(), lambda service: None)
    assert client.abilities == kind.abilities == list_implemented(client)


def test_a_mapped_http_api_has_no_abilities():
    assert MappedRaft.abilities == list_implemented(MappedRaft) == set()
