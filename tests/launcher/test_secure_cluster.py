"""Tests the launchers of a service that has ``raft.secure``, with real etcd and the Lambda
functions' real adapters. The restores' keys are those of restore/test_overwrite.py."""

import pytest

from quorumshift import starter
from quorumshift.adapters.bootstrap_port import BootstrapPort
from quorumshift.adapters.connection import CallFailed
from quorumshift.adapters.http import post
from quorumshift.domain.cluster.health import Decision, assess_health
from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift.servers.etcd.client_login import try_client_secret
from quorumshift_rehearsal.service.node import RECOVERY_PORT
from tests.etcd_releases import CURRENT, build_path
from tests.launcher.restore.bench import GOOD, LAMBDA_SECONDS
from tests.launcher.restore.real import RealBench, launch_bench
from tests.launcher.secure import (
    PORT,
    Application,
    anonymous_client,
    build_secure_variables,
    is_refused_by_etcd,
    read_client_secret,
    write_pem_files,
)
from tests.launcher.tasks import (
    build_etcdctl_command,
    launch_fleet,
    request_json,
    run_command,
)
from tests.rehearsal.fleet import until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

RELEASE_0_10_0, RELEASE_0_11_0 = "805c5df9", "6f6c2b7f"
MINOR_VERSIONS = ["3.5", "3.6", pytest.param(CURRENT, marks=pytest.mark.seam("etcd"))]


def build_variables(minor=CURRENT, **options):
    return build_secure_variables(minor, **options) | {"PATH": build_path(minor)}


def test_a_new_cluster_admits_only_the_application_and_logs_no_secret(tmp_path):
    variables = build_secure_variables()
    application = Application.of(variables)
    with launch_fleet(tmp_path, 0) as fleet:
        tasks = [fleet.listening(**variables) for _ in range(3)]
        with anonymous_client(application, lambda: tasks):
            fleet.bootstrap()
            for address in tasks:
                until(lambda address=address: application.can_write(address))
        first = tasks[0]
        assert "permission denied" in application.call(first, "/v3/auth/user/list").message
        assert request_json(first, "/health")[0] == 200
        login = {"name": "app", "password": application.password}
        assert request_json(first, "/v3/auth/authenticate", login)[0] == 403
        assert request_json(first, "/health", headers={"Upgrade": "websocket"})[0] == 403

        files = write_pem_files(read_client_secret(variables), tmp_path)
        tls = [f"--{name}={file}" for name, file in files.items()]
        put = "--dial-timeout=30s", "--command-timeout=30s", "put", "key", "value"
        assert run_command(build_etcdctl_command(first, *tls, *put)).stdout == "OK\n"
        assert "requires TLS" in run_command(build_etcdctl_command(first, *put)).stderr
        with pytest.raises(CallFailed):  # not even with the right password
            post(first, PORT, "/v3/auth/authenticate", login, 10, application.stranger)

        logs = "".join(fleet.log(address).read_text() for address in tasks)
    secret_names = "TOKEN_KEY", "ROOT_PASSWORD", "CLIENT_PASSWORD"
    assert not [name for name in secret_names if variables[f"QUORUMSHIFT_{name}"] in logs]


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
        anonymous_client(application, bench.list_running),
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
        files = write_pem_files(read_client_secret(variables), tmp_path)
        read = [f"--{name}={file}" for name, file in files.items()]
        read += ["--command-timeout=30s", "get", "--consistency=s", "precious"]
        assert "precious" in run_command(build_etcdctl_command(survivor, *read)).stdout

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


def test_authentication_comes_back_on_after_it_is_disabled(tmp_path):
    variables = build_variables()
    application = Application.of(variables)
    with launch_bench(tmp_path, size=1, **variables) as bench:
        leader = bench.find_leader()
        until(lambda: application.can_write(leader))
        bench.call_etcd("/v3/auth/disable")
        until(lambda: fleet_log(bench, leader).count("turned authentication on") == 2)
        refusal = post(leader, PORT, "/v3/kv/put", {"key": "YQ=="}, 10, application.without_login)
        assert is_refused_by_etcd(refusal)
        assert application.can_write(leader)


def fleet_log(bench, address):
    return bench.fleet.log(address).read_text()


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


def test_certificates_cannot_be_required_beside_a_launcher_that_sends_none(tmp_path):
    variables = build_variables(requires_certificates=False)
    with launch_bench(tmp_path, size=0, release=RELEASE_0_11_0) as old:
        fleet, required = old.fleet, variables | {"ETCD_CLIENT_CERT_AUTH": "true"}
        fleet.says(fleet.start(**required), "ETCD_CLIENT_CERT_AUTH is managed by the launcher")
        running = fleet.listening(**variables)
        fleet.launcher = tmp_path / "current.pyz"
        fleet.launcher.write_bytes(starter.build_launcher("etcd"))
        fleet.says(fleet.start(**required), f"the launcher of {running} is too old")


def test_doctor_learns_what_is_wrong_with_the_client_secret(tmp_path):
    variables = build_variables()
    secret, foreign = read_client_secret(variables), read_client_secret(build_variables())
    with launch_bench(tmp_path, size=1, **variables) as bench:
        leader = bench.find_leader()
        until(lambda: Application.of(variables).can_write(leader))

        def try_with(**changes):
            return try_client_secret(secret | changes, [leader], 2379, bench.build_access())

        assert try_with() == ""
        assert "rejects the password of app" in try_with(password="x" * 100)
        assert "not matching PEM text" in try_with(key=foreign["key"])
        assert "don't work" in try_with(certificate=foreign["certificate"], key=foreign["key"])
        assert "don't work" in try_with(ca=foreign["ca"])
        bench.end_task(leader)
        assert try_with() is None


def test_a_launcher_that_would_leave_the_cluster_open_cannot_start_one(tmp_path):
    variables = build_variables(requires_certificates=False)
    with launch_bench(tmp_path, size=0, release=RELEASE_0_10_0) as old:
        address = old.fleet.listening(**variables)
        bench = RealBench(old.fleet, 1, variables)
        bootstrap = BootstrapPort(RECOVERY_PORT, bench.build_access())
        assert bootstrap.statuses([address]) == {address: None}
        problem = bench.build_launcher_checks().find_access_problem([address], requires_reply=True)
        assert "too old for raft.secure" in problem
