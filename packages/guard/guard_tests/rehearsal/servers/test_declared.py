"""Tests rehearsals of real declared servers. ``test_stock.py`` has more of their failure
scenarios.

A rehearsal has three nodes, so the first three task logs are the old version's. ``--deployed-by
outside`` deploys as another tool would, ``--baseline`` adds a run without the guard, and
``late-crash`` crashes each new voter after a minute.
"""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from awsstage.core.preflight import CannotStart
from quorumshift.adopt import presets
from quorumshift.cli.main import main
from quorumshift_rehearsal import ROLLING
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.result import Outcome
from quorumshift_rehearsal.rolling.deploying import OUTSIDE
from quorumshift_rehearsal.rolling.shapes import SERVICE_PER_NODE
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import SAMPLES
from quorumshift_rehearsal.stock import stock_server

SERVERS = Path(os.environ.get("QUORUMSHIFT_TEST_SERVERS", "/nonexistent"))
BY_CONTAINER = """[raft]
dialect = "declared"
port = 2181
peer_port = 2888
stabilisation_seconds = 2
[raft.declared]
server = "zookeeper"
ready_container = "ready"
"""


def skip_unless_installed(server):
    try:
        stock_server(server).version()
    except CannotStart as error:
        pytest.skip(str(error))


def rehearse(server, *options, **variables):
    skip_unless_installed(server)
    program = Path(sys.executable).with_name("quorumshift")
    command = [program, "rehearse", "--rate", "20", "--output", "json", *options]
    process = subprocess.run(command, capture_output=True, text=True, env=os.environ | variables)
    assert process.stdout, process.stderr[-6000:]
    return json.loads(process.stdout)


def get_outcome_and_losses(result):
    """Return the outcome, the number of lost or unreadable writes, and the seconds without a
    quorum."""
    writes = result["writes"]
    assert writes["acknowledged"] > 100
    return result["outcome"], writes["lost"] + writes["unreadable"], result["quorum"]["lostSeconds"]


@pytest.mark.slow
def test_rabbitmq_is_upgraded_from_4_1_to_4_2():
    old = SERVERS / "rabbitmq-server-4.1.3/bin/rabbitmq-server"
    if not old.exists():
        pytest.skip("run scripts/servers.sh")
    options = ("--service", "rabbitmq", "--engine", "rolling", "--shape", "service-per-node")
    result = rehearse(
        "rabbitmq", *options, "--deployed-by", "outside", QUORUMSHIFT_TEST_OLD_SERVER=str(old)
    )
    assert get_outcome_and_losses(result) == ("Deployed", 0, 0)
    logs = sorted(Path(result["logs"], "tasks").glob("*.log"))
    assert ["RabbitMQ 4.1.3" in log.read_text() for log in logs] == [True] * 3 + [False] * 3


@pytest.mark.slow
@pytest.mark.parametrize(
    ("server", "shape"), [("rabbitmq", "service-per-node"), ("opensearch", "one-service")]
)
def test_without_the_guard_the_quorum_is_lost(server, shape):
    options = ("--service", server, "--engine", "rolling", "--shape", shape)
    unguarded, guarded = rehearse(server, *options, "--baseline").values()
    assert unguarded["quorum"]["lostSeconds"] > 1
    assert get_outcome_and_losses(guarded) == ("Deployed", 0, 0)


def find_log_timestamps(logs, message):
    """Return the timestamps at which OpenSearch logged a message."""
    return re.findall(rf"(?m)^\[([^]]+)\].*\] {message}(?:$|,| \.\.\.)", "\n".join(logs))


@pytest.mark.slow
def test_opensearch_is_upgraded_from_2_19_while_indexes_are_created():
    old = SERVERS / "opensearch-2.19.1/bin/opensearch"
    if not old.exists():
        pytest.skip("run scripts/servers.sh")
    options = ("--service", "opensearch", "--engine", "rolling", "--deployed-by", "outside")
    result = rehearse("opensearch", *options, QUORUMSHIFT_TEST_OLD_SERVER=str(old))
    assert get_outcome_and_losses(result) == ("Deployed", 0, 0)
    logs = [log.read_text() for log in sorted(Path(result["logs"], "tasks").glob("*.log"))]
    assert ["version[2.19.1" in log for log in logs] == [True] * 3 + [False] * 3
    first_new_started = min(find_log_timestamps(logs[3:], "started"))
    last_old_stopped = max(find_log_timestamps(logs[:3], "stopping"))
    created = find_log_timestamps(logs, "creating index")
    assert any(first_new_started < at < last_old_stopped for at in created), created


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "end"), [((), "Deployed"), (("--fault", "late-crash"), "RolledBack")], ids=repr
)
def test_patroni_keeps_every_write_with_tls_and_a_password(fault, end):
    options = ("--service", "patroni", "--engine", "rolling", "--deployed-by", "outside")
    result = rehearse("patroni", *options, *fault)
    assert get_outcome_and_losses(result) == (end, 0, 0)
    logs = "".join(log.read_text() for log in Path(result["logs"], "tasks").glob("*.log"))
    assert ("received switchover request" in logs) == (not fault)


@pytest.mark.slow
def test_patroni_keeps_every_write_with_only_two_nodes():
    """Bypasses the CLI, which rejects two nodes because its quorum check counts a majority. Patroni
    doesn't need one."""
    skip_unless_installed("patroni")
    sample = SAMPLES["patroni"]
    how = {"engine": ROLLING, "shape": SERVICE_PER_NODE, "way": OUTSIDE}
    with Rehearsal(Options(2, 20, 50, sample.speed, None, sample.file(), **how)) as rehearsal:
        result = rehearsal.run()
    assert (result.outcome, result.nodes) == (Outcome.DEPLOYED, 2)
    assert result.writes.acknowledged > 100
    assert result.writes.lost + result.writes.unreadable == 0


@pytest.mark.slow
def test_zookeeper_is_guarded_through_container_health_alone(tmp_path):
    text, file = presets.render_example_file("other", "zk"), tmp_path / "quorumshift.toml"
    file.write_text(text.replace(presets.render_tables("other", "zk"), BY_CONTAINER))
    result = rehearse("zookeeper", "--config", file, "--deployed-by", "outside")
    assert get_outcome_and_losses(result) == ("Deployed", 0, 0)


def test_config_that_cannot_be_rehearsed_is_rejected_with_a_raft_check_hint(tmp_path, capsys):
    (file := tmp_path / "quorumshift.toml").write_text(presets.render_example_file("kafka", "log"))
    assert main(["rehearse", "--config", str(file)]) == 2
    assert "raft check" in capsys.readouterr().err


def test_server_that_needs_stable_node_names_requires_a_service_per_node(capsys):
    assert main(["rehearse", "--service", "rabbitmq", "--shape", "one-service"]) == 2
    assert "requires --shape service-per-node" in capsys.readouterr().err
