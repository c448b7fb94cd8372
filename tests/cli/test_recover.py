"""Tests ``quorumshift recover`` with the real Lambda handlers and an in-memory cluster.

The service is called ``sample``, and its voters are ``BLUE_1`` to ``BLUE_3``. Exit code 1 is an
error, 2 is bad usage, and 4 is a refusal.
"""

import contextlib
import hashlib
import io
import json
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

import tasks.wiring
from quorumshift.adapters.aws.client import Client
from quorumshift.cli.environments import InstalledEnvironment
from quorumshift.cli.main import main
from quorumshift.domain.errors import QuorumshiftError, SnapshotFailed, Transient
from quorumshift.domain.releases import StackRelease
from tasks import observe, recover, save_snapshot
from tests.adapters.aws.api import Api, make_client_error
from tests.cli.running import simulate_terminal_input
from tests.config.files import PLAIN_HTTP_TOML
from tests.crash.bootstrap import KINDS, BootstrapWorld
from tests.crash.faults import read
from tests.crash.functions import Clock
from tests.crash.scripted import BLUE_1, BLUE_2, BLUE_3, GREEN_1
from tests.report.schema_validation import parse_validated_json
from tests.usecases.memory_recovery import MemoryRestart, MemorySnapshots

pytestmark = pytest.mark.extended

HANDLERS = {
    "sample-observe": observe.handler,
    "sample-recover": recover.handler,
    "sample-save-snapshot": save_snapshot.handler,
}
CONTEXT = SimpleNamespace(get_remaining_time_in_millis=lambda: 90_000)
SNAPSHOT = b"data" + hashlib.sha256(b"data").digest()


class FakeLambda:
    """A Lambda client that runs the handlers in this process."""

    def invoke(self, FunctionName: str, Payload: bytes) -> dict[str, Any]:
        try:
            with contextlib.redirect_stdout(io.StringIO()):  # discard the handler's log
                payload, error_fields = HANDLERS[FunctionName](json.loads(Payload), CONTEXT), {}
        except QuorumshiftError as error:
            payload = {"errorType": type(error).__name__, "errorMessage": str(error)}
            error_fields = {"FunctionError": "Unhandled"}
        return {"Payload": io.BytesIO(json.dumps(payload).encode()), **error_fields}

    def get_template(self, StackName: str) -> dict[str, Any]:
        """Also stand in for CloudFormation, with a template that names no environment."""
        return {"TemplateBody": {}}


@pytest.fixture
def restart(world, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> MemoryRestart:
    """Lose two of the three voters, so that only ``BLUE_1`` survives, and let ECS start new tasks.

    Return the fake recovery port. Its ``asked`` lists the nodes that were asked to restart as a new
    cluster, and setting ``deaf`` makes them ignore that request.
    """
    file = tmp_path / "quorumshift.toml"
    file.write_text(f'[service]\nname = "sample"\n{PLAIN_HTTP_TOML}')
    monkeypatch.setenv("QUORUMSHIFT_CONFIG", str(file))
    world.configure(recovery_port=2381)
    restart = MemoryRestart(SimpleNamespace(cluster=world.cluster, clock=Clock(world.functions)))
    monkeypatch.setattr("quorumshift.adapters.control_port.RecoveryPort", lambda *_: restart)
    monkeypatch.setattr("quorumshift.adapters.aws.account.Account.client", lambda *_: FakeLambda())
    world.lose(BLUE_2, BLUE_3)
    world.sleep(20)
    return restart


def test_recover_warns_of_data_loss_confirms_twice_and_restarts_the_surviving_voter(
    world,
    restart: MemoryRestart,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    installed = InstalledEnvironment("prod")
    monkeypatch.setattr("quorumshift.cli.environments.find_environment", lambda *_, **__: installed)
    simulate_terminal_input(monkeypatch, "y\nsample\n")
    assert main(["recover"]) == 0
    said = capsys.readouterr()
    for text in (
        "Environment: prod\nThe quorum is lost: 1 of 3 voters responded",
        f"{BLUE_2} is gone",
        "What may be lost:",
        f"Writes that reached only {BLUE_2} and {BLUE_3} will be permanently lost.",
        f"[prod] Start {BLUE_1} as a single-node cluster? [y/N]",
        "Type the service name",
    ):
        assert text in said.err
    assert f"{BLUE_1} is now the leader of a single-node cluster" in said.out
    assert restart.asked == [BLUE_1]
    assert len(world.handovers) == 1, "the others join"
    assert main(["recover"]) == 0
    assert "The cluster has a quorum" in capsys.readouterr().out


def test_old_stacks_can_recover_a_lost_quorum_but_must_be_upgraded_afterwards(
    restart: MemoryRestart, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("quorumshift.cli.releases.read_release", lambda *_: StackRelease("0.9.0"))
    assert main(["recover", "--confirm", "sample"]) == 0
    assert restart.asked == [BLUE_1]
    assert main(["recover"]) == 4
    assert "The stacks run quorumshift 0.9.0" in capsys.readouterr().err


def test_recover_restores_a_snapshot_if_every_voter_is_lost(
    world,
    restart: MemoryRestart,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    world.lose(BLUE_1)
    world.sleep(20)
    assert main(["recover"]) == 4
    assert "restore from a snapshot" in capsys.readouterr().out
    snapshots = MemorySnapshots({"s3://kept/one.db": SNAPSHOT})
    bucket = "quorumshift.adapters.aws.snapshot_bucket.SnapshotBucket"
    monkeypatch.setattr(bucket, lambda _client, name: {"kept": snapshots}[name])
    monkeypatch.setenv("QUORUMSHIFT_SNAPSHOTS", "kept")
    tasks.wiring.wiring.cache_clear()
    simulate_terminal_input(monkeypatch, "y\nsample\n")
    assert main(["recover"]) == 0
    said = capsys.readouterr()
    # The fake bucket reports this time for every snapshot.
    assert "All writes after 2026-12-21 04:00 UTC will be permanently lost." in said.err
    (chosen,) = restart.asked
    assert f"Start {chosen} from the snapshot? [y/N]" in said.err
    assert f"{chosen} is now the leader of a single-node cluster" in said.out


@pytest.fixture
def kept(restart: MemoryRestart, monkeypatch: pytest.MonkeyPatch) -> MemorySnapshots:
    """Enable snapshots, and return the in-memory bucket that stores them."""
    snapshots = MemorySnapshots()
    monkeypatch.setattr(
        "quorumshift.adapters.aws.snapshot_bucket.SnapshotBucket", lambda *_: snapshots
    )
    source = SimpleNamespace(snapshot=lambda address, seconds: [b"of ", address.encode()])
    monkeypatch.setattr("quorumshift.servers.etcd.client.EtcdSnapshots", lambda _: source)
    monkeypatch.setenv("QUORUMSHIFT_SNAPSHOTS", "kept")
    tasks.wiring.wiring.cache_clear()
    return snapshots


def test_recover_saves_a_snapshot_of_the_surviving_voter_that_it_restarts(
    restart: MemoryRestart,
    kept: MemorySnapshots,
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["recover", "--confirm", "sample"]) == 0
    ((name, data),) = kept.saved.items()
    assert data == f"of {BLUE_1}".encode()
    assert f"saved: {name}" in capsys.readouterr().err
    assert restart.asked == [BLUE_1]


def test_recover_warns_of_a_snapshot_taken_after_data_loss_and_accepts_an_older_one(
    world, kept, monkeypatch, capsys
):
    """``--snapshot`` is rejected for as long as a voter still has its data."""
    good = "s3://kept/daily/1/1.db"
    # Each folder is a series of snapshots, and a new series may follow a data loss.
    kept.saved |= {good: SNAPSHOT, "s3://kept/daily/2/2.db": b"none"}
    monkeypatch.setattr(
        "quorumshift.report.read.snapshots.fetch_snapshots", lambda _: kept.newest_first()
    )
    chosen = ["recover", "--confirm", "sample", "--snapshot", good, "--output", "json"]
    assert main(chosen) == 2
    assert "a voter still has its data" in capsys.readouterr().err
    world.lose(BLUE_1)
    world.sleep(20)
    assert main(["recover"]) == 4
    said = capsys.readouterr().err
    assert "This snapshot may have been taken after data was lost" in said
    assert f"--snapshot {good}" in said
    assert main(chosen) == 0
    recovered = parse_validated_json("recover", capsys.readouterr().out)
    assert (recovered["done"], recovered["plan"]["snapshot"]["location"]) == (True, good)


def test_a_failed_snapshot_blocks_recovery_unless_no_snapshot_is_passed(
    restart: MemoryRestart,
    kept: MemorySnapshots,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def full(name: str, pieces: Any) -> Any:
        raise SnapshotFailed("S3 refused it")

    monkeypatch.setattr(kept, "save", full)
    assert main(["recover", "--confirm", "sample"]) == 1
    said = capsys.readouterr().err
    assert f"Could not save a snapshot from {BLUE_1}, so nothing was changed" in said
    assert "S3 refused it" in said
    assert restart.asked == []
    assert main(["recover", "--confirm", "sample", "--no-snapshot"]) == 0
    assert restart.asked == [BLUE_1]


@pytest.mark.parametrize(
    ("said", "why"),
    [
        ("n\n", "cancelled at the prompt"),
        ("y\nsampel\n", "the name you typed does not match sample"),
    ],
)
def test_recover_changes_nothing_unless_both_prompts_are_confirmed(
    restart: MemoryRestart,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    said: str,
    why: str,
) -> None:
    simulate_terminal_input(monkeypatch, said)
    assert main(["recover"]) == 4
    assert f"nothing was changed: {why}" in capsys.readouterr().err
    assert restart.asked == []


def test_without_a_terminal_recover_requires_confirm_with_the_service_name(
    restart: MemoryRestart, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["recover", "--output", "json"]) == 4
    out, err = capsys.readouterr()
    assert "add --confirm sample" in err
    assert parse_validated_json("recover", out)["plan"]["address"] == BLUE_1
    assert main(["recover", "--confirm", "other"]) == 4
    assert restart.asked == []
    assert main(["recover", "--confirm", "sample"]) == 0
    assert restart.asked == [BLUE_1]


@pytest.mark.guard
def test_recover_is_rejected_for_static_membership(capsys: pytest.CaptureFixture[str]) -> None:
    file = Path(__file__).parents[1] / "testdata" / "rolling.toml"
    assert main(["recover", "--config", str(file)]) == 2
    assert "cluster.membership is static" in capsys.readouterr().err


def test_recover_is_refused_if_a_running_task_has_a_missing_voters_address(
    world, restart: MemoryRestart, capsys: pytest.CaptureFixture[str]
) -> None:
    """That task may be the voter itself, in which case the quorum can still return."""
    # ``GREEN_1`` is one of the new tasks that ECS started.
    world.task(GREEN_1).address = BLUE_3  # ECS had not listed it for a moment
    assert main(["recover", "--confirm", "sample"]) == 4
    assert "The quorum may be intact" in capsys.readouterr().out
    assert restart.asked == []


def test_recover_fails_if_the_surviving_voter_does_not_become_the_leader(
    restart: MemoryRestart, capsys: pytest.CaptureFixture[str]
) -> None:
    restart.deaf = True
    assert main(["recover", "--confirm", "sample"]) == 1
    assert "has not become the leader yet" in capsys.readouterr().err


@pytest.mark.parametrize(("error", "code"), [(KeyboardInterrupt(), 130), (Transient("lost"), 1)])
def test_an_interrupt_or_lost_response_warns_that_the_recovery_may_have_happened(
    restart: MemoryRestart,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    error: BaseException,
    code: int,
) -> None:
    invoke = FakeLambda.invoke

    def unheard(self: FakeLambda, FunctionName: str, Payload: bytes) -> dict[str, Any]:
        answer = invoke(self, FunctionName, Payload)
        if restart.asked:
            raise error
        return answer

    monkeypatch.setattr(FakeLambda, "invoke", unheard)
    assert main(["recover", "--confirm", "sample"]) == code
    said = capsys.readouterr().err
    assert f"{BLUE_1} may have started a new cluster or may still do so" in said
    assert "Do not stop that task" in said


def fail_first_invocations(monkeypatch: pytest.MonkeyPatch, error: Exception, times: int) -> None:
    """Make the first ``times`` invocations of each Lambda function fail with ``error``."""
    failures_left = dict.fromkeys(HANDLERS, times)

    def invoke(FunctionName: str, Payload: bytes) -> Any:
        failures_left[FunctionName] -= 1
        return (
            error
            if failures_left[FunctionName] >= 0
            else FakeLambda().invoke(FunctionName, Payload)
        )

    clients = {
        "lambda": Client(lambda: Api("lambda", invoke=invoke)),
        "cloudformation": FakeLambda(),
    }
    monkeypatch.setattr(
        "quorumshift.adapters.aws.account.Account.client", lambda _, name, *more: clients[name]
    )


@pytest.mark.parametrize(
    ("code", "status"),
    [
        ("ResourceNotReadyException", 502),
        ("ENINotReadyException", 502),
        ("CodeArtifactUserPendingException", 409),
    ],
)
def test_recover_waits_for_lambda_to_reactivate_both_idle_functions(
    restart: MemoryRestart,
    kept: MemorySnapshots,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    code: str,
    status: int,
) -> None:
    fail_first_invocations(monkeypatch, make_client_error(code, "Invoke", status), 3)
    assert main(["recover", "--confirm", "sample"]) == 0
    assert (len(kept.saved), restart.asked) == (1, [BLUE_1])
    assert capsys.readouterr().err.count("waiting for Lambda to reactivate the idle function") == 2


@pytest.mark.parametrize(
    ("code", "times"), [("ResourceNotReadyException", 1000), ("ServiceException", 1)]
)
def test_recover_fails_if_a_function_stays_inactive_or_lambda_returns_another_error(
    restart: MemoryRestart,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    code: str,
    times: int,
) -> None:
    fail_first_invocations(monkeypatch, make_client_error(code, "Invoke", 502), times)
    assert main(["recover", "--confirm", "sample"]) == 1
    assert code in capsys.readouterr().err


def test_a_long_snapshot_error_does_not_truncate_the_no_snapshot_hint(
    kept: MemorySnapshots, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def denied(name: str, pieces: Any) -> Any:
        raise SnapshotFailed("S3 names the role, the action and the object. " * 10)

    monkeypatch.setattr(kept, "save", denied)
    assert main(["recover", "--confirm", "sample"]) == 1
    assert "To recover without one, add --no-snapshot" in capsys.readouterr().err


@pytest.mark.parametrize(("typed", "code"), [("y\nsample\n", 0), ("y\nother\n", 4)])
def test_starting_an_empty_cluster_after_total_loss_requires_typing_the_service_name(
    restart, monkeypatch, capsys, typed, code
):
    """``all@100`` loses every task at second 100 (see tests/crash/faults.py), and the operator runs
    ``recover`` at second 200. ``world.run()`` returns the violated invariants."""
    world = BootstrapWorld(read("all@100", KINDS))
    simulate_terminal_input(monkeypatch, typed)
    monkeypatch.setitem(HANDLERS, "sample-recover", lambda event, _: world.call_recover(event))
    page, codes = io.StringIO(), []

    def operator():
        with contextlib.redirect_stdout(page), contextlib.redirect_stderr(terminal):
            codes.append(main(["recover"]))

    terminal = sys.stderr
    world.hub.after(200, lambda: world.hub.spawn(operator))
    assert world.run() == ()
    asked = capsys.readouterr().err
    assert "All data is lost." in asked
    assert "Start a new, empty cluster? [y/N]" in asked
    assert codes == [code]
    assert (
        world.cluster.leads()
        == ("A new, empty cluster is running" in page.getvalue())
        == (code == 0)
    )
