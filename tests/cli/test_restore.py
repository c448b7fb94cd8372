"""Tests ``quorumshift recover`` on a working cluster, with the real handler and a model of etcd.

Someone has deleted the key "precious", which is in the snapshot ``GOOD``, and has written the key
"later". Exit code 1 is an error, 2 is bad usage, and 4 is a refusal.
"""

import contextlib
import gzip
import io
import json
import re
import shlex
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorumshift.adapters.aws.functions import RecoverFunction
from quorumshift.cli.main import main
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.server_state import ServerState
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.recovery.quorum_recovery import Recovered
from quorumshift.domain.recovery.supervised import plan_skip
from tasks.recover import run_recovery
from tests.cli.running import simulate_terminal_input
from tests.domain.cluster_builder import cluster
from tests.launcher.restore.bench import AFTER, GARBAGE, GOOD
from tests.launcher.restore.model import ModelBench
from tests.report.schema_validation import parse_validated_json

pytestmark = pytest.mark.extended

OLD, RESTORED = {"later"}, {"precious"}
SCRIPT = ["recover", "--snapshot", GOOD, "--confirm", "orders"]
CONTEXT = SimpleNamespace(get_remaining_time_in_millis=lambda: 900_000)


@pytest.fixture
def bench(monkeypatch, tmp_path):
    bench = ModelBench()
    bench.delete_a_key_after_a_snapshot()

    def invoke(FunctionName, Payload):
        event = json.loads(Payload)
        if FunctionName == "orders-save-snapshot":
            folder = len(bench.bucket.saved)  # on the model, two restores fit into one second
            result = {"location": bench.save(f"s3://kept/{folder}/{event['execution']['name']}.db")}
        else:
            with contextlib.redirect_stdout(io.StringIO()):  # discard the handler's log
                result = run_recovery(bench.build_recovery(), event, CONTEXT)
        return {"Payload": io.BytesIO(json.dumps(result).encode())}

    def get_function(FunctionName):
        return {"Configuration": {"Environment": {"Variables": {"QUORUMSHIFT_SNAPSHOTS": "kept"}}}}

    def get_template(StackName):
        return {"TemplateBody": {}}

    client = SimpleNamespace(invoke=invoke, get_function=get_function, get_template=get_template)
    monkeypatch.setattr("quorumshift.adapters.aws.account.Account.client", lambda *_: client)
    monkeypatch.setenv("AWS_REGION", "us-east-1")
    monkeypatch.setattr("quorumshift.report.read.snapshots.SnapshotBucket", lambda *_: bench.bucket)
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("QUORUMSHIFT_CONFIG", raising=False)
    with contextlib.redirect_stdout(io.StringIO()):
        assert main(["init", "--server", "etcd", "--name", "orders"]) == 0
    return bench


def list_commands(output):
    """Return the arguments of each command that's printed on a line of its own."""
    return [shlex.split(line) for line in re.findall(r"^ +(?:quorumshift|aws) (.*)$", output, re.M)]


def test_recover_lists_the_snapshots_of_a_working_cluster(bench, capsys):
    bench.save("s3://kept/daily/1/2.db")
    bench.save("s3://kept/2027-01-15/copied/other.db")
    assert main(["recover"]) == 0
    output = capsys.readouterr().out
    assert re.findall(r"04:00 UTC +\d+ bytes  (.*)\n +(s3:.*)", output) == [
        ("copied at this time from elsewhere", "s3://kept/2027-01-15/copied/other.db"),
        ("scheduled", "s3://kept/daily/1/2.db"),
        ("before deployment release-7", GOOD),
    ]
    assert main(["recover", "--output", "json"]) == 0
    result = parse_validated_json("recover", capsys.readouterr().out)
    assert [entry["occasion"] for entry in result["snapshots"]] == ["copy", "daily", "deployment"]
    assert result["byHand"]["snapshot"]["location"] == "s3://kept/daily/1/2.db"


@pytest.mark.parametrize("arguments", [SCRIPT, SCRIPT[:3]], ids=["confirmed", "unconfirmed"])
def test_without_overwrite_a_script_changes_nothing_and_exits_with_0(bench, capsys, arguments):
    assert main([*arguments, "--output", "json"]) == 0
    result = parse_validated_json("recover", capsys.readouterr().out)
    assert (result["plan"]["decision"], result["done"]) == ("nothing", False)
    assert (bench.read_keys(), list(bench.bucket.saved)) == (OLD, [GOOD])


def test_confirm_needs_overwrite_in_a_terminal_too(bench, monkeypatch):
    simulate_terminal_input(monkeypatch, "y\norders\n")
    assert main(SCRIPT) == 0
    assert bench.read_keys() == OLD


def test_the_printed_commands_restore_the_snapshot_and_undo_that(bench, monkeypatch, capsys):
    main(SCRIPT)
    (restore,) = list_commands(capsys.readouterr().out)
    assert (main(restore), bench.read_keys()) == (4, OLD)  # it must be confirmed again
    simulate_terminal_input(monkeypatch, "y\norders\n" * 2)
    assert (main(restore), bench.read_keys()) == (0, RESTORED)
    output = capsys.readouterr().out
    assert "discards the writes that the restored cluster has accepted" in output
    (undo,) = list_commands(output)
    assert (main(undo), bench.read_keys()) == (0, OLD)


@pytest.mark.parametrize(
    ("typed", "code", "keys"), [("y\norders\n", 0, RESTORED), ("n\n", 4, OLD), ("y\nx\n", 4, OLD)]
)
def test_in_a_terminal_the_two_prompts_are_enough(bench, monkeypatch, capsys, typed, code, keys):
    simulate_terminal_input(monkeypatch, typed)
    assert (main(["recover", "--snapshot", GOOD]), bench.read_keys()) == (code, keys)
    assert "Replace the data of orders with this snapshot? [y/N]" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (["recover", "--overwrite"], 2, "--overwrite requires --snapshot"),
        ([*SCRIPT[:3], "--overwrite"], 4, "add --confirm orders"),
        ([*SCRIPT, "--overwrite", "--no-snapshot"], 2, "Omit --no-snapshot"),
        (["recover", "--snapshot", f"{GOOD}x", "--overwrite"], 2, "was not found"),
    ],
)
def test_an_incomplete_request_changes_nothing(bench, capsys, arguments, code, message):
    assert (main(arguments), bench.read_keys()) == (code, OLD)
    assert message in capsys.readouterr().err


def test_nothing_changes_if_the_safety_snapshot_fails(bench, monkeypatch, capsys):
    def refuse(location):
        raise ObservationFailed("S3 refused it")

    monkeypatch.setattr(bench, "save", refuse)
    assert (main([*SCRIPT, "--overwrite"]), bench.read_keys()) == (1, OLD)
    assert "--no-snapshot" not in capsys.readouterr().err


def test_a_failed_restore_exits_with_1_and_says_that_the_data_is_back(bench, capsys):
    bench.bucket.saved[GOOD] = GARBAGE
    assert (main([*SCRIPT, "--overwrite"]), bench.read_keys()) == (1, OLD)
    assert "The restore FAILED, and the cluster has its previous data." in capsys.readouterr().out


def test_a_restore_during_a_deployment_is_refused_without_manual_steps(bench, capsys):
    bench.busy = "Execution canary is running."
    assert main([*SCRIPT, "--overwrite"]) == 4
    assert capsys.readouterr().out == f"The snapshot was not restored. {bench.busy}\n"


@pytest.fixture
def halted(bench, monkeypatch):
    """Have the function report a halt that `recover` ends only with --accept-data-loss."""
    observation = cluster(servers=dict.fromkeys(("b1", "b2", "b3"), ServerState(halted_at=90)))
    result = Recovered(plan_skip(observation, Policy()))
    monkeypatch.setattr(RecoverFunction, "plan", lambda _: result)


def test_a_refusal_that_is_not_about_snapshots_offers_none(halted, capsys):
    assert main(["recover"]) == 4
    output = capsys.readouterr().out
    assert "The cluster has halted" in output
    assert "s3://" not in output


@pytest.mark.parametrize("arguments", [[], ["--overwrite"], ["--snapshot", f"{GOOD}x"]])
def test_a_refusal_suggests_a_command_for_the_same_service(halted, capsys, arguments):
    Path("quorumshift.toml").rename("orders.toml")
    assert main(["recover", "--config", "orders.toml", *arguments]) in (2, 4)
    assert "`quorumshift recover --config orders.toml" in "".join(capsys.readouterr())


def test_an_interrupted_restore_prints_its_undo_and_the_same_command_finishes_it(bench, capsys):
    bench.fail_once("fence", AFTER, KeyboardInterrupt())
    assert main([*SCRIPT, "--overwrite"]) == 130
    (undo,) = list_commands(capsys.readouterr().err)
    for harmless in (["recover", "--confirm", "orders"], SCRIPT):
        assert main(harmless) == 4
        assert f"`quorumshift recover --snapshot {GOOD} --overwrite`" in capsys.readouterr().out
    assert (main([*SCRIPT, "--overwrite"]), bench.read_keys()) == (0, RESTORED)
    assert list_commands(capsys.readouterr().out) == [undo]


@pytest.mark.parametrize("source", ["s3://earlier/2027-01-14/final-120000.db", "my backup.db"])
def test_a_snapshot_from_elsewhere_is_copied_first(bench, tmp_path, capsys, source):
    (tmp_path / "my backup.db").touch()
    assert main(["recover", "--snapshot", source, "--confirm", "orders"]) == 2
    copy, restore = list_commands(capsys.readouterr().err)
    assert copy[:2] == ["s3", "cp"]
    assert copy[2].endswith(source)
    assert re.fullmatch(r"s3://kept/2[\d-]+/copied/[\w.-]+", copy[3])
    bench.bucket.saved[copy[3]] = bench.bucket.saved.pop(GOOD)
    assert (main([*restore, "--confirm", "orders"]), bench.read_keys()) == (0, RESTORED)
    assert "All writes after the original snapshot was taken" in capsys.readouterr().err


@pytest.mark.parametrize(("folder", "default"), [("copied", GOOD), ("before-restore", None)])
def test_after_a_total_loss_a_copy_or_safety_snapshot_is_never_the_default(
    bench, capsys, folder, default
):
    """A snapshot from before the safety snapshot may have the discarded data too."""
    excluded = bench.save(f"s3://kept/2027-01-15/{folder}/120000.db")
    bench.disks = dict.fromkeys(bench.disks)
    assert main(["recover", "--output", "json"]) == 4
    chosen = parse_validated_json("recover", capsys.readouterr().out)["plan"]["snapshot"]
    assert (chosen and chosen["location"]) == default

    del bench.bucket.saved[GOOD]
    assert main(["recover", "--confirm", "orders"]) == 4
    assert excluded in capsys.readouterr().out
    assert main(["recover", "--confirm", "orders", "--snapshot", excluded]) == 0
    assert bench.read_keys() == OLD


@pytest.mark.parametrize("may_list", [True, False])
def test_a_refused_snapshot_changes_nothing_and_the_others_are_listed(
    bench, monkeypatch, capsys, may_list
):
    bench.quota_bytes = 1
    if not may_list:
        empty = SimpleNamespace(newest_first=list)
        monkeypatch.setattr("quorumshift.report.read.snapshots.SnapshotBucket", lambda *_: empty)
    assert (main([*SCRIPT, "--overwrite"]), list(bench.bucket.saved)) == (4, [GOOD])
    output = " ".join(capsys.readouterr().out.split())
    assert "would reject every write" in output
    assert ("Recent snapshots" in output) is may_list


def test_recover_does_not_claim_that_a_full_cluster_accepts_writes(bench, capsys):
    def raise_alarm(call, moment):
        if (call, moment) == ("restore", AFTER):
            bench.working_cluster().alarms.append("memberID:7 alarm:NOSPACE ")

    bench.on_call = raise_alarm
    for arguments in ([*SCRIPT, "--overwrite"], ["recover"]):
        assert main(arguments) == 0
        output = capsys.readouterr().out
        assert "accepts writes" not in output
        assert "Do not deploy" not in " ".join(output.split())
        assert "`quorumshift manual recovery#the-database-is-full`" in output


def test_after_a_total_loss_a_truncated_snapshot_leads_to_the_previous_one(bench, capsys):
    latest = bench.save("s3://kept/2027-01-15/release-8.db")
    bench.bucket.saved[latest] = bench.bucket.saved[latest][:-9]
    bench.disks = dict.fromkeys(bench.disks)
    command = ["recover", "--confirm", "orders"]
    assert main(command) == 4
    output = " ".join("".join(capsys.readouterr()).split())
    assert "may have started a new cluster" not in output
    advice = re.search("repeat the command with `(.*?)`", output)[1]
    assert (main([*command, *shlex.split(advice)]), bench.read_keys()) == (0, RESTORED)


@pytest.mark.parametrize("is_lost", [False, True], ids=["working", "lost"])
def test_a_gzipped_snapshot_is_restored_by_following_the_advice(bench, capsys, is_lost):
    packed = "s3://kept/2027-01-15/copied/my backup.db.gz"
    bench.bucket.saved[packed] = gzip.compress(bench.bucket.saved[GOOD])
    if is_lost:
        bench.disks = dict.fromkeys(bench.disks)
    command = ["recover", "--overwrite", "--confirm", "orders"]
    assert main([*command, "--snapshot", packed]) == 4
    unpack, option = re.findall("`(.*?)`", " ".join(capsys.readouterr().out.split()))[:2]
    download = f'aws() {{ [ "$*" = "s3 cp {packed} -" ] && cat; }}'
    subprocess.run(
        ["sh", "-c", f"{download}; {unpack}"], input=bench.bucket.saved[packed], check=True
    )

    assert main([*command, *shlex.split(option)]) == 2
    (_, _, file, copy, *_), restore = list_commands(capsys.readouterr().err)
    bench.bucket.saved[copy] = Path(file).read_bytes()
    assert (main([*restore, "--confirm", "orders"]), bench.read_keys()) == (0, RESTORED)
