"""Tests logins, permissions, TLS and snapshots, starting from one real Vault server.

``bench.found(n)`` starts a cluster of n nodes. ``bench.control`` is the adapter, and
``bench.spare(n)`` is an address outside the cluster. ``POLICY`` is the adapter's minimal Vault
policy. A view's ``unsupported`` lists problems that an operator must fix, and ``unknown`` explains
why the member list isn't confirmed.
"""

import contextlib
import json
import subprocess

import pytest

from awsstage.core.world import REGION
from guard_tests.servers.vault.cluster import POLICY, TLS_NAME, VaultBench, find_vault_binary
from quorumshift.adapters.access import Access
from quorumshift.cli.main import main
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.errors import ChangeRefused, SnapshotFailed
from quorumshift_guard.servers.vault.client import RAFT, VaultClient
from quorumshift_guard.servers.vault.config import Login
from tests.servers.bench import find_agreed_leader, get_ids_by_address, until
from tests.servers.restore_script import build_restore_script

slow = pytest.mark.slow


@pytest.fixture(scope="module")
def bench(world, tmp_path_factory):
    folder = tmp_path_factory.mktemp("vault")
    with contextlib.closing(VaultBench(world, folder, secured=True)) as bench:
        bench.found(1)
        yield bench


@pytest.fixture
def fresh(world, tmp_path):
    """A cluster without TLS or node ID headers. ``found(size)`` starts it."""
    with contextlib.closing(VaultBench(world, tmp_path, header=False)) as bench:
        yield bench


def make_policy_without(text):
    return "\n".join(line for line in POLICY.splitlines() if text not in line)


@slow
@pytest.mark.seam("vault")
def test_minimal_policy_is_enough_to_confirm_the_member_list_over_tls(bench):
    view = bench.control.observe([*bench.voters, bench.spare(9)])
    assert (view.membership, view.unknown, view.unsupported) == (MemberListSource.CONFIRMED, (), ())
    assert find_agreed_leader(view) == bench.voters[0]


@slow
def test_missing_invalid_or_underprivileged_token_is_refused_with_the_reason(bench):
    for token, refusal in (
        ("", "requires a token"),
        ("not-a-token", "rejected the token .*invalid token"),
        (
            bench.token_with(make_policy_without("remove-peer")),
            f"missing .*: update on {RAFT}/remove-peer\\.",
        ),
        (bench.token_with(POLICY.replace(', "sudo"', "")), "missing .*: sudo on sys/step-down\\."),
        (bench.token_with(POLICY, no_default_policy=True), "has the default policy"),
    ):
        control = bench.raft(bench.client(token))
        view = control.observe(bench.voters)
        assert view.membership is MemberListSource.UNKNOWN
        assert not token or token not in repr(view)
        with pytest.raises(ChangeRefused, match=refusal):
            control.remove("anybody", bench.voters)
    reader = bench.client(bench.token_with(make_policy_without("remove-peer")))
    assert bench.raft(reader, managed=False).observe(bench.voters).unsupported == ()


@slow
def test_iam_login_is_repeated_after_revocation_and_login_failures_are_explained(
    bench, world, role, monkeypatch
):
    got = world.client("sts").assume_role(RoleArn=role, RoleSessionName="observe")["Credentials"]
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", got["AccessKeyId"])
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", got["SecretAccessKey"])
    monkeypatch.setenv("AWS_SESSION_TOKEN", got["SessionToken"])
    endpoints = dict.fromkeys(("endpoint", "iam_endpoint", "sts_endpoint"), world.endpoint)
    bench.admin("sys/auth/iam", {"type": "aws"})
    bench.admin(
        "auth/iam/config/client",
        {**endpoints, "sts_region": REGION, "iam_server_id_header_value": TLS_NAME},
    )
    bench.admin("sys/policies/acl/ours", {"policy": POLICY})
    for name, bound in (("ours", role), ("theirs", f"{role}-other")):
        settings = {"bound_iam_principal_arn": bound, "resolve_aws_unique_ids": False}
        bench.admin(f"auth/iam/role/{name}", {**settings, "policies": "ours"})

    control = bench.raft(bench.client(login=Login("ours", "iam", TLS_NAME)))
    assert control.observe(bench.voters).membership is MemberListSource.CONFIRMED
    bench.admin("sys/leases/revoke-prefix/auth/iam", {})
    assert control.observe(bench.voters).membership is MemberListSource.CONFIRMED

    for login, why in (
        (Login("theirs", "iam", TLS_NAME, REGION), "does not belong to the role"),
        (Login("ours", "iam"), "X-Vault-AWS-IAM-Server-ID"),  # no server ID header
        (Login("ours"), "auth/aws (permission denied)"),  # the default mount isn't enabled
    ):
        (refusal,) = bench.raft(bench.client(login=login)).observe(bench.voters).unsupported
        assert "rejected the IAM login" in refusal
        assert why in refusal

    # Point Vault at an STS endpoint where nothing listens.
    bench.admin("auth/iam/config/client", {"sts_endpoint": f"http://{bench.spare(9)}:8200"})
    view = bench.raft(bench.client(login=Login("ours", "iam", TLS_NAME))).observe(bench.voters)
    assert (view.membership, view.unsupported) == (MemberListSource.UNKNOWN, ()), (
        "STS may come back"
    )


@slow
def test_missing_tls_or_untrusted_certificate_is_reported(bench):
    for access, advice in ((Access(), "TLS is required by"), (Access(tls=True), "not trusted")):
        (refusal,) = bench.raft(VaultClient(8200, access)).observe(bench.voters).unsupported
        assert advice in refusal


@slow
def test_duplicate_node_id_different_seal_and_separate_cluster_are_detected(bench):
    twin, shamir, foreign = map(bench.spare, range(3))
    members = get_ids_by_address(bench.control.observe(bench.voters))
    bench.boot(twin, VAULT_RAFT_NODE_ID=members[bench.voters[0]])
    bench.boot(shamir, seal="shamir")
    bench.boot(foreign)
    bench.public(foreign, "sys/init", {"recovery_shares": 1, "recovery_threshold": 1})
    until(bench, "a second cluster", lambda: bench.is_active(foreign))
    assert "different Vault clusters" in bench.control.observe([*bench.voters, foreign]).unknown[0]
    bench.crash(foreign)
    for address, why in ((twin, "would vote immediately"), (shamir, "uses the shamir seal")):
        with pytest.raises(ChangeRefused, match=why):
            bench.control.admit(address, bench.voters)
    bench.crash(twin, shamir)
    assert get_ids_by_address(bench.control.observe(bench.voters)) == members


@slow
def test_raft_check_joins_and_removes_a_spare_over_tls(bench, tmp_path, capsys):
    known, spare = bench.credentials(bench.token), bench.spare(4)
    secret = {name: getattr(known, name) for name in ("ca", "certificate", "key", "token")}
    (tmp_path / "secret.json").write_text(json.dumps(secret))
    others = bench.spare(5), bench.spare(6)
    bench.boot(spare, *others)
    bench.join(*others)
    bench.voters += others
    words = ["raft", "check", *(f"https://{one}:8200" for one in bench.voters), "--dialect=vault"]
    words += [f"--secret-file={tmp_path}/secret.json", f"--tls-name={TLS_NAME}"]
    assert main([*words, "--change", f"--spare={spare}"]) == 0, capsys.readouterr().out
    assert set(get_ids_by_address(bench.control.observe(bench.voters))) == set(bench.voters)


@slow
def test_a_snapshot_restores_into_a_new_cluster_and_a_sealed_vault_is_refused(
    fresh, world, tmp_path
):
    """The nodes don't report their IDs in a response header."""
    fresh.found(1)
    (at,) = fresh.voters
    assert fresh.write("key", "saved", at)
    saved = tmp_path / "snapshot.db"
    saved.write_bytes(b"".join(fresh.client(fresh.token).snapshot(at, 30)))
    with pytest.raises(SnapshotFailed, match=f"rejected the token for {RAFT}/snapshot"):
        list(fresh.client(fresh.token_with(make_policy_without("raft/snapshot"))).snapshot(at, 30))
    with contextlib.closing(VaultBench(world, tmp_path / "new", header=False)) as new:
        new.key = fresh.key
        new.found(1)
        (target,) = new.voters
        variables = {"VAULT_ADDR": f"http://{target}:8200", "HOME": str(tmp_path)}
        variables["VAULT_TOKEN"] = new.root.access.known.token
        command = [find_vault_binary(), *build_restore_script("vault").split()[1:]]
        subprocess.run(command, cwd=tmp_path, env=variables, check=True, capture_output=True)
        new.root, new.control = fresh.root, fresh.control  # the old cluster's tokens count now
        until(new, "the saved value", lambda: new.read("key", target) == "saved")
        new.wait_healthy(target)

    fresh.admin("sys/seal", {})
    (refusal,) = fresh.control.observe([at]).unsupported
    assert refusal.startswith(f"Vault is sealed on {at}.")
