"""Tests the launchers of a service that has ``raft.secure``, with real etcd and the Lambda
functions' real adapters. The restores' keys are those of restore/test_overwrite.py."""

from __future__ import annotations

import pytest

from quorumshift.adapters.control_port import BootstrapPort
from quorumshift.adapters.http import post
from quorumshift.domain.cluster.health import Decision, assess_health
from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift_rehearsal.service.node import RECOVERY_PORT
from tests.etcd_releases import CURRENT, build_path
from tests.launcher.frames import HEADERS, RawClient
from tests.launcher.restore.bench import GOOD, LAMBDA_SECONDS
from tests.launcher.restore.real import RealBench, launch_bench
from tests.launcher.secure import PORT, Application, anonymous_client, build_secure_variables
from tests.launcher.tasks import (
    build_etcdctl_command,
    launch_fleet,
    request_json,
    run_command,
)
from tests.rehearsal.fleet import until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

RELEASE_0_10_0 = "805c5df9"
MINOR_VERSIONS = ["3.5", "3.6", pytest.param(CURRENT, marks=pytest.mark.seam("etcd"))]


def build_variables(minor=CURRENT):
    return build_secure_variables(minor) | {"PATH": build_path(minor)}


def test_a_new_cluster_admits_only_the_application_and_logs_no_secret(tmp_path):
    variables = build_secure_variables()
    application = Application.of(variables)
    with launch_fleet(tmp_path, 0) as fleet:
        tasks = [fleet.listening(**variables) for _ in range(3)]
        with anonymous_client(application.anonymous, lambda: tasks):
            fleet.bootstrap()
            for address in tasks:
                until(lambda address=address: application.can_write(address))
        first = tasks[0]
        assert "permission denied" in application.call(first, "/v3/auth/user/list").message
        assert request_json(first, "/health")[0] == 200
        login = {"name": "app", "password": application.password}
        assert request_json(first, "/v3/auth/authenticate", login)[0] == 403
        assert request_json(first, "/health", headers={"Upgrade": "websocket"})[0] == 403

        (tmp_path / "ca.pem").write_text(variables["QUORUMSHIFT_TLS_CA"])
        user, tls = f"--user=app:{application.password}", f"--cacert={tmp_path / 'ca.pem'}"
        put = "put", "key", "value"
        logged_in = build_etcdctl_command(first, user, tls, "--dial-timeout=30s", *put)
        assert run_command(logged_in).stdout == "OK\n"
        assert "user name is empty" in run_command(build_etcdctl_command(first, tls, *put)).stderr
        assert "requires TLS" in run_command(build_etcdctl_command(first, *put)).stderr

        logs = "".join(fleet.log(address).read_text() for address in tasks)
    secret_names = "TOKEN_KEY", "ROOT_PASSWORD", "CLIENT_PASSWORD"
    assert not [name for name in secret_names if variables[f"QUORUMSHIFT_{name}"] in logs]


def read_term(bench, address):
    status = bench.build_client().post(address, "/v3/maintenance/status", {}, 20)
    return int(status.body["raftTerm"])


def test_a_grpc_client_is_not_let_in_to_fail_its_login_during_an_election(tmp_path):
    variables = build_variables()
    with launch_bench(tmp_path, **variables) as bench:
        leader = bench.find_leader()
        follower = next(address for address in bench.list_running() if address != leader)
        old_term = read_term(bench, follower)
        bench.end_task(leader)
        with RawClient(follower, variables["QUORUMSHIFT_TLS_CA"]):
            assert read_term(bench, follower) > old_term


def test_a_watch_whose_client_has_another_connection_ends_only_after_the_election(tmp_path):
    variables = build_variables()
    with launch_bench(tmp_path, **variables) as bench:
        leader, new_task = bench.find_leader(), bench.fleet.listening(**variables)
        until(lambda: Application.of(variables).can_write(new_task))
        with RawClient(new_task, variables["QUORUMSHIFT_TLS_CA"]) as client:
            client.begin_call("Watch/Watch")
            client.send_key(b"key", is_watch=True)
            client.read_until(HEADERS)
            bench.size += 1
            bench.regrow()
            assert client.receives_graceful_goaway()
            old_term = read_term(bench, new_task)
            bench.end_task(leader)
            assert b"no longer available" in client.read_until(HEADERS)
            assert read_term(bench, new_task) > old_term


def take_foreign_snapshot(folder, path, *, has_users):
    """Return a snapshot with the key "precious", from a cluster with other passwords or none."""
    folder.mkdir()
    variables = {"PATH": path, "QUORUMSHIFT_ETCD_USER": "root:foreign"}
    with launch_bench(folder, size=1, **variables) as bench:
        bench.put("precious")
        if has_users:
            bench.enable_authentication(root="foreign", app="foreign")
        return bench.take_snapshot()


@pytest.mark.parametrize("has_users", [False, True], ids=["open", "other-passwords"])
@pytest.mark.parametrize("minor", MINOR_VERSIONS)
def test_any_snapshot_is_restored_and_grows_back_with_our_logins(tmp_path, minor, has_users):
    variables = build_variables(minor)
    application = Application.of(variables)
    snapshot = take_foreign_snapshot(tmp_path / "foreign", variables["PATH"], has_users=has_users)
    with (
        launch_bench(tmp_path, **variables) as bench,
        anonymous_client(application.anonymous, bench.list_running),
    ):
        bench.put("later")
        bench.bucket.saved[GOOD] = snapshot
        result = bench.run_command()
        assert result.done, result
        for address in list(bench.stopping):
            bench.end_task(address)
        bench.regrow()
        assert bench.read_keys() == {"precious"}
        assert assess_health(bench.observe(), bench.policy).decision is Decision.PROCEED
        for address in bench.list_running():
            until(lambda address=address: application.can_write(address))
        application.password = "foreign"
        assert not application.can_write(bench.find_leader())


@pytest.mark.parametrize("minor", MINOR_VERSIONS)
def test_a_lost_quorum_is_observed_saved_and_recovered(tmp_path, minor):
    variables = build_variables(minor)
    with launch_bench(tmp_path, **variables) as bench:
        bench.put("precious")
        survivor, *others = bench.list_running()
        until(lambda: bench.connect().compare(bench.list_running()).agreement is Agreement.AGREE)
        for address in others:
            bench.end_task(address)
        assert until(lambda: bench.observe().node(survivor).report)
        assert b"precious" in b"".join(bench.connect_to_snapshots().snapshot(survivor, 60))

        recovery = bench.build_recovery()
        assert recovery.recover(recovery.plan().confirmation_key, LAMBDA_SECONDS).done
        bench.regrow()
        assert bench.read_keys() == {"precious"}
        until(lambda: Application.of(variables).can_write(survivor))


def test_a_learners_keys_are_counted_with_the_auth_revision_of_a_voter(tmp_path):
    with launch_bench(tmp_path, size=1, **build_variables()) as bench:
        bench.put("precious")
        voter, learner = bench.find_leader(), bench.fleet.start(**bench.variables)
        bench.connect().admit(learner, [voter])
        until(lambda: bench.connect().compare([voter, learner]).agreement is Agreement.AGREE)


def test_a_new_task_applies_the_login_in_its_secret(tmp_path):
    variables = build_variables()
    old = Application.of(variables)
    with launch_bench(tmp_path, size=1, **variables) as bench:
        leader = bench.find_leader()
        until(lambda: old.can_write(leader))

        second_user = variables | {"QUORUMSHIFT_CLIENT_USER": "app-2"}
        bench.fleet.start(**second_user)
        until(lambda: Application.of(second_user).can_write(leader))
        assert old.can_write(leader)

        new_password = variables | {"QUORUMSHIFT_CLIENT_PASSWORD": "rotated"}
        bench.fleet.start(**new_password)
        until(lambda: Application.of(new_password).can_write(leader))
        assert not old.can_write(leader)


def test_a_new_task_keeps_the_permissions_that_an_administrator_chose(tmp_path):
    variables = build_variables()
    application = Application.of(variables)
    with launch_bench(tmp_path, size=1, **variables) as bench:
        until(lambda: application.can_write(bench.find_leader()))
        only_key_a = {"permType": "READWRITE", "key": "YQ=="}
        bench.call_etcd("/v3/auth/role/grant", name="app", perm=only_key_a)
        bench.call_etcd("/v3/auth/role/revoke", role="app", key="AA==", range_end="AA==")
        new = bench.fleet.listening(**variables)
        until(lambda: application.can_write(new, "a"))
        assert not application.can_write(new, "b")
        assert bench.build_launcher_checks().find_client_problem([bench.find_leader()]) == ""


def test_authentication_comes_back_on_after_it_is_disabled(tmp_path):
    variables = build_variables()
    application = Application.of(variables)
    with launch_bench(tmp_path, size=1, **variables) as bench:
        leader = bench.find_leader()
        until(lambda: application.can_write(leader))
        bench.call_etcd("/v3/auth/disable")
        until(lambda: fleet_log(bench, leader).count("turned authentication on") == 2)
        refusal = post(leader, PORT, "/v3/kv/put", {"key": "YQ=="}, 10, application.anonymous)
        assert "user name is empty" in refusal.message
        assert application.can_write(leader)


def fleet_log(bench, address):
    return bench.fleet.log(address).read_text()


@pytest.mark.parametrize("cause", ["a user changes", "the login ages"])
def test_a_grpc_connection_is_closed_gracefully_before_its_token_goes_stale(tmp_path, cause):
    variables = build_variables()
    if cause == "the login ages":
        variables["QUORUMSHIFT_LOGIN_SECONDS"] = "10"
    with launch_bench(tmp_path, size=1, **variables) as bench:
        leader = bench.find_leader()
        until(lambda: Application.of(variables).can_write(leader))
        with RawClient(leader, variables["QUORUMSHIFT_TLS_CA"]) as client:
            if cause == "a user changes":
                bench.call_etcd("/v3/auth/user/add", name="reports", password="secret")
            assert client.receives_graceful_goaway()
            client.wait_until_closed()


def test_a_voter_that_rejects_writes_is_reported(tmp_path):
    variables = build_variables()
    with launch_bench(tmp_path, size=2, **variables) as bench:
        checks, healthy = bench.build_launcher_checks(), bench.list_running()
        bench.variables, bench.size = variables | {"ETCD_MAX_TXN_OPS": "0"}, 3
        broken = bench.fleet.listening(**bench.variables)
        assert checks.find_client_problem([broken]) == ""  # it forwards its clients so far
        bench.regrow()
        problem = until(lambda: checks.find_client_problem([broken]))
        assert [request_json(at, "/client-check")[0] for at in (*healthy, broken)] == [
            200,
            200,
            503,
        ]
        assert problem.startswith(f"{broken} failed a client's write (etcdserver: too many op")
        assert checks.find_client_problem(healthy) == ""


def test_a_task_with_another_token_key_is_reported(tmp_path):
    variables = build_variables()
    with launch_bench(tmp_path, size=1, **variables) as bench:
        good = bench.fleet.listening(**variables)
        bad = bench.fleet.listening(**variables | {"QUORUMSHIFT_TOKEN_KEY": "edited"})
        checks = bench.build_launcher_checks()
        assert checks.find_access_problem([good], requires_reply=True) == ""
        problem = checks.find_access_problem([good, bad], requires_reply=True)
        assert problem.startswith(f"{bad} has a QUORUMSHIFT_TOKEN_KEY that the members reject")


def test_a_launcher_that_would_leave_the_cluster_open_cannot_start_one(tmp_path):
    variables = build_variables()
    with launch_bench(tmp_path, size=0, release=RELEASE_0_10_0) as old:
        address = old.fleet.listening(**variables)
        bench = RealBench(old.fleet, 1, variables)
        bootstrap = BootstrapPort(RECOVERY_PORT, bench.build_access())
        assert bootstrap.statuses([address]) == {address: None}
        problem = bench.build_launcher_checks().find_access_problem([address], requires_reply=True)
        assert "too old for raft.secure" in problem
