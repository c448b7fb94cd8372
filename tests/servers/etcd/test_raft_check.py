"""Tests the credential, peer port and learner options of ``quorumshift raft check`` against a real
etcd.

Patching ``EtcdRaft``'s defaults raises its timeout to 30 seconds.
"""

import contextlib
import json
from dataclasses import asdict
from pathlib import Path

import pytest

from quorumshift.adapters.access import NodeCredentials
from quorumshift.cli.main import main
from quorumshift.servers.etcd.control import EtcdRaft
from tests.servers.bench import retry_while_transient, until
from tests.servers.etcd.cluster import CLIENT, ROOT_USER, EtcdBench


@pytest.mark.slow
def test_raft_check_authenticates_with_a_secret_file_and_explains_failures(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """One member, so that a busy machine causes no election."""
    file = tmp_path / "secret.json"

    def run_check(known: NodeCredentials, *more: str) -> str:
        file.write_text(json.dumps(asdict(known)))
        url = f"https://{bench.voters[0]}:{CLIENT}"
        main(["raft", "check", url, "--dialect", "etcd", "--secret-file", str(file), *more])
        return " ".join(capsys.readouterr().out.split())

    with contextlib.closing(EtcdBench(tmp_path / "etcd", size=1, secured=True)) as bench:
        bench.wait_ready()
        monkeypatch.setattr(EtcdRaft.__init__, "__defaults__", (None, 30.0))
        assert bench.authority is not None
        # A username and password, and a certificate with the common name "root".
        user, named = bench.authority.credentials(**ROOT_USER), bench.authority.credentials("root")
        assert "OK member list: confirmed" in run_check(user)
        assert "OK member list: confirmed" in run_check(named, "--grpc")
        assert "(For this command, add --grpc.)" in run_check(named)
        assert "(For this command, pass the secret with" in run_check(bench.authority.credentials())
        assert "not valid for 'etcd.example'" in run_check(user, "--tls-name", "etcd.example")


@pytest.mark.slow
def test_the_spare_node_is_admitted_at_the_peer_port(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The spare node never starts, so the test reads the member list just before the command
    removes the node."""
    listed, remove = [], EtcdRaft.remove

    def removing(raft: EtcdRaft, raft_id: str, via: list[str]) -> None:
        said = bench.client.post(bench.voters[0], "/v3/cluster/member/list", {}, 30)
        listed.extend(one["peerURLs"] for one in said.body["members"])
        remove(raft, raft_id, via)

    with contextlib.closing(EtcdBench(tmp_path, size=1)) as bench:
        bench.wait_ready()
        monkeypatch.setattr(EtcdRaft.__init__, "__defaults__", (None, 30.0))
        monkeypatch.setattr(EtcdRaft, "remove", removing)
        options = f"--dialect etcd --change --patience 1 --spare {bench.spare(0)} --peer-port 7001"
        main(["raft", "check", f"{bench.voters[0]}:{CLIENT}", *options.split()])
        assert [f"http://{bench.spare(0)}:7001"] in listed


@pytest.mark.slow
def test_raft_check_fails_when_a_read_replica_uses_up_the_learner_limit(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def run_check(*more: str) -> str:
        urls = [f"{one}:{CLIENT}" for one in bench.addresses()]
        main(["raft", "check", *urls, "--dialect", "etcd", *more])
        return " ".join(capsys.readouterr().out.split())

    with contextlib.closing(EtcdBench(tmp_path, name="read-replica-{at}")) as bench:
        bench.wait_ready()
        replica = bench.spare(0)
        retry_while_transient(bench, lambda: bench.control.admit(replica, bench.voters))
        bench.boot(replica)
        until(bench, "its answer", lambda: replica in bench.control.observe([replica]).reports)
        look = bench.control.observe
        until(bench, "its name", lambda: any(one.replica for one in look(bench.voters).members))
        monkeypatch.setattr(EtcdRaft.__init__, "__defaults__", (None, 30.0))
        refused = run_check()
        assert "FAIL handover" in refused
        assert "the server's learner limit is 1" in refused
        assert "learner limit" not in run_check("--max-learners", "2")


@pytest.mark.parametrize("options", ["--max-learners 2", "--dialect etcd --max-learners 0"])
def test_max_learners_requires_the_etcd_dialect_and_a_positive_number(
    options: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["raft", "check", "127.0.0.1", *options.split()]) == 2
    why = "requires --dialect etcd" if options == "--max-learners 2" else "must be at least 1"
    assert f"--max-learners {why}" in capsys.readouterr().err
