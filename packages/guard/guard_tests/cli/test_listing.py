"""Tests the rows of ``quorumshift list``, and how it finds unguarded clusters.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``outside`` (another tool deploys)
and ``older`` (``roll_back_others`` is unset, so a failed deployment is held). Faults include
``Fault("alarm", 0, N)`` (an alarm fires for N seconds). ``Fault(HANG, 0, which=2)`` hangs two
voters. The first argument of ``run`` and ``json`` is the expected exit code.

In ``world``, ``deeds`` injects faults, ``hub`` is the clock, and ``watcher.wrong`` has the violated
invariants, which fail the test unless cleared. ``message(TEXT)`` is the last notification with TEXT
in its subject. The periodic reconciler runs every 600 seconds.
"""

import contextlib
from unittest import mock

import pytest
from greenlet import getcurrent

from guard_tests.crash.world import HANG
from guard_tests.simulations.accounts import RollingAccount
from guard_tests.simulations.terminal import terminal
from quorumshift.adapters.aws.installed_services import InstalledService
from quorumshift.adopt.unguarded import find_unguarded
from quorumshift.domain.overview import Unguarded
from quorumshift.domain.releases import VERSION
from quorumshift_guard.cli.listing import read_guard_rows
from tests.adapters.aws.api import Api, make_client_error
from tests.crash.faults import Fault
from tests.crash.recording import Invocation

pytestmark = pytest.mark.extended


def read_rows(cli, *other_guards):
    """Return the rows of the simulated guard and ``other_guards``. The
    simulation has no threads, so they are read in sequence."""
    world, pool = cli.world, mock.Mock(map=map)
    guards = [InstalledService("sample", world.settings.environment(), VERSION), *other_guards]

    def read():
        world.functions.running[id(getcurrent())] = Invocation("command", world.hub.now)
        return read_guard_rows(guards, lambda name, *_: world.calls.client(name))

    with mock.patch("quorumshift_guard.cli.listing.ThreadPoolExecutor") as executor_class:
        executor_class.return_value = contextlib.nullcontext(pool)
        process = world.hub.spawn(read)
        cli.until(lambda: process.over)
    assert not process.error, process.error
    return process.value


def read_row_summary(cli):
    (row,) = read_rows(cli)
    return row.quorum, row.healthy, row.nodes, row.phase, row.trouble


@pytest.mark.parametrize("shape", ["static", "double"])
def test_list_shows_the_idle_deploying_held_and_rolling_back_phases(tmp_path, shape):
    with terminal(f"{shape},outside,older", tmp_path) as cli:
        cli.wait(700)
        # A quorum, 3 of 3 nodes healthy, the phase, and no problem.
        assert read_row_summary(cli) == (True, 3, 3, "idle", "")
        cli.somebody_deploys()
        cli.wait(10)
        assert read_row_summary(cli)[3] == "deploying"
        cli.world.deeds.do(Fault("alarm", 0, 900))
        cli.until_ended()
        assert read_row_summary(cli)[3] == "held"
        cli.run(0, "stop --no-wait")
        assert read_row_summary(cli)[3] == "rolling back"


def test_list_status_and_the_newest_message_agree_on_an_outage(tmp_path):
    with terminal("static,outside", tmp_path) as cli:
        cli.wait(700)
        cli.world.deeds.do(Fault(HANG, 0, which=2))
        cli.wait(700)
        (row,) = read_rows(cli)
        status = cli.json(0, "status")
        assert (row.quorum, status["quorum"], row.reported) == (False, False, ("outage",))
        assert f"it has lost its quorum. Next: {status['next']}" in cli.message("")
        cli.world.watcher.wrong.clear()


def test_missing_dynamodb_table_is_reported_unless_the_guard_has_to_be_upgraded(tmp_path):
    with terminal("static,outside", tmp_path) as cli:
        cli.world.aws.operations["dynamodb"]["get_item"] = mock.Mock(
            side_effect=make_client_error("ResourceNotFoundException")
        )
        new, old = read_rows(
            cli, InstalledService("sample", cli.world.settings.environment(), "0.3.0")
        )
        assert new.trouble.startswith("The guard's DynamoDB table is missing")
        assert old.trouble.startswith("The stacks run quorumshift 0.3.0")


def test_a_lost_quorum_an_unlock_and_a_broken_guard_are_shown(tmp_path):
    with terminal("static,outside", tmp_path) as cli:
        cli.wait(700)
        cli.world.deeds.do(Fault(HANG, 0, which=2))
        cli.wait(20)
        cli.run(0, "unlock node-1 --yes")
        own, broken = read_rows(cli, InstalledService("broken", {}))
        assert (own.quorum, own.phase, own.trouble) == (False, "unlocked", "")
        assert "Lambda functions were not found" in broken.trouble
        cli.world.watcher.wrong.clear()


def test_unguarded_clusters_are_found_across_all_pages_of_services():
    account = RollingAccount("db-1", "db-2", "db-3")
    others = {
        "bus": ("nats:2", 5),
        "web": ("shop:1", 3),  # not a known server
        "lone": ("consul:1", 1),  # a single task
        "ours": ("nats", 3),  # already guarded
    }
    others |= {f"idle-{number}": ("nats:2", 0) for number in range(12)}
    for name, (image, count) in others.items():
        account.add(name, desiredCount=count)
        account.app_of(name).update(image=image, portMappings=[])

    def listed(nextToken="0", **_):
        arns, offset = [one["serviceArn"] for one in account.services.values()], int(nextToken)
        return {"serviceArns": arns[offset : offset + 2]} | (
            {"nextToken": str(offset + 2)} if arns[offset + 2 :] else {}
        )

    answers = {"list_clusters": {"clusterArns": ["arn:cluster/main"]}, "list_services": listed}
    ecs = Api("ecs", **account._answers() | answers)
    guard = InstalledService("ours", {"QUORUMSHIFT_CLUSTER": "main", "QUORUMSHIFT_SERVICE": "ours"})
    assert find_unguarded(ecs, [guard]) == [
        Unguarded("main", ("bus",), "nats", 5),
        Unguarded("main", ("db-1", "db-2", "db-3"), "etcd", 3),
    ]
