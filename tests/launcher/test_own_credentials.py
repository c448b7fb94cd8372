"""Tests changes to the passwords and certificates that a team manages itself, with real etcd and
the Lambda functions' real adapters. The procedures are those of docs/servers/etcd.md."""

import asyncio
import contextlib
from dataclasses import replace

import pytest
import trustme

from quorumshift.adapters.new_secrets import create_authority
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.domain.errors import Transient
from quorumshift.servers.etcd.launcher.client import Gateway
from quorumshift_rehearsal.programs.etcd import build_loopback_tls_variables
from tests.etcd_releases import CURRENT, build_path
from tests.launcher.restore.bench import GOOD, LAMBDA_SECONDS
from tests.launcher.restore.real import launch_bench
from tests.launcher.restore.test_versions import lose_every_task
from tests.launcher.tasks import put_key
from tests.rehearsal.fleet import until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

USER = "QUORUMSHIFT_ETCD_USER"


@contextlib.contextmanager
def launch_with_users(folder):
    with launch_bench(folder, PATH=build_path(), **{USER: "launcher:old"}) as bench:
        bench.enable_authentication(root="unchanged", launcher="old")
        yield bench


def find_problem(bench, *addresses):
    return bench.build_launcher_checks().find_access_problem(addresses, requires_reply=True)


def remove(bench, address):
    """Remove a voter as a handover does, and wait until its launcher knows that."""

    def try_to_remove():
        cluster = bench.observe()
        with contextlib.suppress(Transient):
            if bench.find_leader() == address:
                voter = next(node for node in cluster.voters if node.address != address)
                bench.connect().transfer(voter.raft_id, [address])
            elif cluster.node(address).role is RaftRole.VOTER:
                bench.connect().remove(cluster.node(address).raft_id, [bench.find_leader()])
        return bench.observe().node(address).role is RaftRole.NON_MEMBER

    until(try_to_remove)
    until(lambda: bench.port.have_data([address]) == {address: False})


@pytest.mark.seam("etcd")
def test_a_task_with_the_old_password_is_named_and_can_still_leave_and_rejoin(tmp_path):
    """A rollback adds the old tasks again."""
    with launch_with_users(tmp_path) as bench:
        old = bench.list_running()[0]
        assert find_problem(bench, old) == ""
        bench.call_etcd("/v3/auth/user/changepw", name="launcher", password="new")
        assert find_problem(bench, old).startswith(f"{old} cannot log in to etcd with {USER}")
        remove(bench, old)
        bench.regrow()
        assert USER in find_problem(bench, old)
        assert "unchanged" not in bench.fleet.log(old).read_text()

        new = bench.fleet.listening(**bench.variables | {USER: "launcher:new"})
        without = bench.fleet.listening(PATH=build_path())
        assert find_problem(bench, new) == ""
        assert f"{USER} is not set" in find_problem(bench, without)


def test_a_snapshot_with_the_launchers_earlier_password_grows_back(tmp_path):
    with launch_with_users(tmp_path) as bench:
        bench.call_etcd("/v3/auth/user/changepw", name="launcher", password="earlier")
        bench.delete_a_key_after_a_snapshot()
        bench.call_etcd("/v3/auth/user/changepw", name="launcher", password="old")
        assert bench.run_command().done
        bench.end_task(*bench.stopping)
        bench.regrow()
        assert bench.read_keys() == {"precious"}
        assert USER in find_problem(bench, *bench.list_running())


@pytest.mark.parametrize("restored_password", ["old", "earlier"])
def test_a_member_without_a_quorum_can_be_asked_after_another_cluster(tmp_path, restored_password):
    """It can't issue a token, and undoing a restore needs its ID."""
    variables = {"PATH": build_path(), USER: "root:old"}
    for name in ("previous", "restored"):
        (tmp_path / name).mkdir()
    with (
        launch_bench(tmp_path / "previous", size=2, **variables) as previous,
        launch_bench(tmp_path / "restored", size=1, **variables) as restored,
    ):
        previous.enable_authentication(root="old")
        restored.enable_authentication(root=restored_password)
        survivor, other = previous.list_running()
        (target,) = restored.list_running()

        async def read_ids():
            with contextlib.closing(Gateway(2379, user="root:old")) as gateway:
                before = await gateway.members(survivor, 20)
                previous.end_task(other)
                await gateway.renew_token(target, 20)
                return before.told_by, (await gateway.members(survivor, 20)).told_by

        before, after = asyncio.run(read_ids())
        assert before == after


@pytest.mark.seam("etcd")
def test_a_snapshot_that_would_turn_authentication_off_is_refused(tmp_path):
    with launch_bench(tmp_path, PATH=build_path(), **{USER: "root:secret"}) as bench:
        bench.delete_a_key_after_a_snapshot()
        bench.enable_authentication(root="secret")
        refusal = bench.run_command()
        assert not refusal.done
        assert "has authentication turned off" in refusal.plan.reason
        assert put_key(bench.find_leader(), "anonymous", "write") != 200

        bench.call_etcd("/v3/auth/disable")  # as the refusal advises
        assert bench.run_command().done


def test_after_a_total_loss_only_the_latest_snapshot_decides_whether_that_is_refused(tmp_path):
    with launch_bench(tmp_path, size=1, PATH=build_path(), **{USER: "root:secret"}) as bench:
        bench.delete_a_key_after_a_snapshot()
        bench.enable_authentication(root="secret")
        bench.save("s3://kept/2027-01-15/release-8.db")
        lose_every_task(bench)
        refusal = bench.build_recovery(snapshot_location=GOOD).plan()
        assert not refusal.confirmation_key
        assert "Restore the latest snapshot first" in refusal.reason

        recovery = bench.build_recovery()
        assert recovery.recover(recovery.plan().confirmation_key, LAMBDA_SECONDS).done
        assert bench.read_keys() == {"later"}


def build_tls_variables(signer, *also_trusted):
    """Each CA is a certificate and its key. The first certificate in the bundle signs."""
    return {
        "QUORUMSHIFT_TLS_CA": "".join(certificate for certificate, _ in (signer, *also_trusted)),
        "QUORUMSHIFT_TLS_CA_KEY": signer[1],
        "PATH": build_path(),
        **build_loopback_tls_variables(CURRENT),
    }


def deploy(bench, variables):
    """Replace the only voter with a task that has these variables."""
    (old,) = bench.list_running()
    assert find_problem(bench, bench.fleet.listening(**variables)) == ""
    bench.size = 2
    bench.regrow()
    remove(bench, old)
    bench.end_task(old)


def test_three_deployments_replace_the_ca(tmp_path):
    old, new = create_authority("old"), create_authority("new")
    with launch_bench(tmp_path, size=1, **build_tls_variables(old)) as bench:
        bench.put("precious")
        bench.credentials = replace(bench.credentials, ca=old[0] + new[0])
        deploy(bench, build_tls_variables(old, new))
        deploy(bench, build_tls_variables(new, old))
        bench.credentials = replace(bench.credentials, ca=new[0])
        deploy(bench, build_tls_variables(new))
        assert bench.read_keys() == {"precious"}


@pytest.mark.seam("etcd")
def test_each_shortcut_in_replacing_the_ca_is_named_before_the_task_joins(tmp_path):
    old, new = create_authority("old"), create_authority("new")
    with launch_bench(tmp_path, size=1, **build_tls_variables(old)) as bench:
        member, start = bench.find_leader(), bench.fleet.listening
        only_new, signed_too_early = (
            start(**build_tls_variables(*authorities)) for authorities in ([new], [new, old])
        )
        assert f"certificates (cannot verify {member}" in find_problem(bench, only_new)
        assert f"{member} rejected this task as a peer" in find_problem(bench, signed_too_early)
        bench.fleet.says(only_new, "TLS with a member failed")

        right = start(**build_tls_variables(old, new))
        assert find_problem(bench, right) == ""
        bench.credentials = replace(bench.credentials, ca=new[0])
        assert 'is unknown to the CAs in "ca" of raft.secret' in find_problem(bench, right)


def test_a_task_that_would_reject_our_client_certificate_is_named(tmp_path):
    authority = create_authority("ours")
    variables = build_tls_variables(authority) | {"ETCD_CLIENT_CERT_AUTH": "true"}
    with launch_bench(tmp_path, size=0, **variables) as bench:
        address = bench.fleet.listening(**variables)

        def find_problem_with(issuer):
            client = issuer.issue_cert("quorumshift.test")
            pems = client.cert_chain_pems[0], client.private_key_pem
            certificate, key = (pem.bytes().decode() for pem in pems)
            bench.credentials = replace(bench.credentials, certificate=certificate, key=key)
            return find_problem(bench, address)

        assert "rejects the client certificate in raft.secret" in find_problem_with(trustme.CA())
        assert find_problem_with(trustme.CA.from_pem(*map(str.encode, authority))) == ""
