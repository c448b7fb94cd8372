"""``quorumshift list``, against the crash matrix's world."""

from __future__ import annotations

import contextlib
from unittest import mock

import pytest
from greenlet import getcurrent

from quorumshift.adapters.aws.guards import InstalledGuard
from quorumshift.adopt.unguarded import find_unguarded
from quorumshift.cli.listing import read_guard_rows
from quorumshift.domain.overview import Unguarded
from tests.adapters.aws.api import Api, refusal
from tests.crash.faults import Fault
from tests.crash.recording import Invocation
from tests.crash.rolling.world import HANG
from tests.engines.rolling.accounts import RollingAccount
from tests.engines.rolling.terminal import terminal

pytestmark = pytest.mark.extended


def rows(at, *more):
    """The world has no threads, so the guards are read one after the other."""
    world, pool = at.world, mock.Mock(map=map)
    guards = [InstalledGuard("sample", world.settings.environment(), "0.3.0"), *more]

    def read():
        world.functions.running[id(getcurrent())] = Invocation("command", world.hub.now)
        return read_guard_rows(guards, lambda name, *_: world.calls.client(name))

    with mock.patch("quorumshift.cli.listing.ThreadPoolExecutor") as made:
        made.return_value = contextlib.nullcontext(pool)
        process = world.hub.spawn(read)
        at.until(lambda: process.over)
    assert not process.error, process.error
    return process.value


def shown(at):
    (row,) = rows(at)
    return row.quorum, row.healthy, row.nodes, row.phase, row.trouble


@pytest.mark.parametrize("shape", ["static", "double"])
def test_each_phase_is_shown(tmp_path, shape):
    with terminal(f"{shape},outside,older", tmp_path) as at:
        at.wait(700)
        assert shown(at) == (True, 3, 3, "idle", "")
        at.somebody_deploys()
        at.wait(10)
        assert shown(at)[3] == "deploying"
        at.world.deeds.do(Fault("alarm", 0, 900))
        at.until_ended()
        assert shown(at)[3] == "held"
        at.run(0, "stop --no-wait")
        assert shown(at)[3] == "rolling back"


def test_list_status_and_the_newest_message_agree_on_an_outage(tmp_path):
    with terminal("static,outside", tmp_path) as at:
        at.wait(700)
        at.world.deeds.do(Fault(HANG, 0, which=2))
        at.wait(700)
        (row,) = rows(at)
        status = at.json(0, "status")
        assert (row.quorum, status["quorum"], row.reported) == (False, False, ("outage",))
        assert f"it has lost its quorum. Next: {status['next']}" in at.message("")
        at.world.watcher.wrong.clear()


def test_a_deleted_table_is_named_unless_the_guard_is_older(tmp_path):
    with terminal("static,outside", tmp_path) as at:
        at.world.aws.operations["dynamodb"]["get_item"] = mock.Mock(
            side_effect=refusal("ResourceNotFoundException")
        )
        old, new = rows(at, InstalledGuard("sample", at.world.settings.environment(), "0.4.0"))
        assert (old.trouble, new.trouble.startswith("The guard's DynamoDB table is missing")) == (
            "",
            True,
        )


def test_a_lost_quorum_an_unlock_and_a_broken_guard_are_shown(tmp_path):
    with terminal("static,outside", tmp_path) as at:
        at.wait(700)
        at.world.deeds.do(Fault(HANG, 0, which=2))
        at.wait(20)
        at.run(0, "unlock node-1 --yes")
        own, broken = rows(at, InstalledGuard("broken", {}))
        assert (own.quorum, own.phase, own.trouble) == (False, "unlocked", "")
        assert "Lambda functions were not found" in broken.trouble
        at.world.watcher.wrong.clear()


def test_what_looks_like_a_cluster_is_found_on_every_page_unless_it_has_a_guard():
    account = RollingAccount("db-1", "db-2", "db-3")
    others = {
        "bus": ("nats:2", 5),
        "web": ("shop:1", 3),
        "lone": ("consul:1", 1),
        "ours": ("nats", 3),
    }
    others |= {f"idle-{number}": ("nats:2", 0) for number in range(12)}
    for name, (image, count) in others.items():
        account.add(name, desiredCount=count)
        account.app_of(name).update(image=image, portMappings=[])

    def listed(nextToken="0", **_):
        arns, at = [one["serviceArn"] for one in account.services.values()], int(nextToken)
        return {"serviceArns": arns[at : at + 2]} | (
            {"nextToken": str(at + 2)} if arns[at + 2 :] else {}
        )

    answers = {"list_clusters": {"clusterArns": ["arn:cluster/main"]}, "list_services": listed}
    ecs = Api("ecs", **account._answers() | answers)
    guard = InstalledGuard("ours", {"QUORUMSHIFT_CLUSTER": "main", "QUORUMSHIFT_SERVICE": "ours"})
    assert find_unguarded(ecs, [guard]) == [
        Unguarded("main", ("bus",), "nats", 5),
        Unguarded("main", ("db-1", "db-2", "db-3"), "etcd", 3),
    ]
