"""Tests the shell commands that ``recover`` prints for restoring a snapshot manually.

``build_restore_script`` takes each node's ECS container definition, and uses "now" as the timestamp
in paths.
"""

import hashlib
import subprocess
import time

import pytest

from quorumshift import registry
from quorumshift.servers.etcd.restored_revisions import choose_revision_bump
from quorumshift.servers.restore import SNAPSHOT_FILE
from tests.servers.restore_script import build_restore_script

SERVERS_WITH_SNAPSHOTS = [
    name
    for name in registry.list_servers()
    if "raft.snapshot_days" in registry.server_kind(name).own_keys.exclusive
]


@pytest.mark.parametrize("containers", [{}, {"node": {}}], ids=["managed", "static"])
@pytest.mark.parametrize("server", SERVERS_WITH_SNAPSHOTS)
def test_restore_steps_use_the_snapshot_file_and_have_valid_shell_syntax(server, containers):
    commands = build_restore_script(server, **containers)
    assert SNAPSHOT_FILE in commands
    subprocess.run(["sh", "-n", "-c", commands], check=True)


def test_the_steps_for_a_teams_own_server_verify_and_remove_the_hash(tmp_path):
    digest = hashlib.sha256(b"state")
    (tmp_path / SNAPSHOT_FILE).write_bytes(b"state" + digest.digest())
    script = ["sh", "-ec", build_restore_script("http")]
    assert subprocess.check_output(script, cwd=tmp_path, text=True).count(digest.hexdigest()) == 2
    assert (tmp_path / "state.bin").read_bytes() == b"state"


def test_etcd_restore_copies_known_options_and_requires_shell_variables_for_the_rest():
    container = {
        "command": ["sh", "-c", "etcd --name 'one' --initial-advertise-peer-urls=http://$IP:2380"],
        "environment": [{"name": "ETCD_DATA_DIR", "value": "/my data/"}],
        "secrets": [{"name": "ETCD_INITIAL_CLUSTER", "valueFrom": "arn"}],
    }
    commands = build_restore_script("etcd", node=container)
    assert "--data-dir '/my data'/restored-now \\" in commands
    assert "--name one \\" in commands
    for variable in ("CLUSTER", "ADVERTISE_PEER_URLS"):
        assert f"${{ETCD_INITIAL_{variable}:?" in commands


def test_etcd_restore_takes_the_nodes_peer_urls_from_initial_cluster():
    flags = "--name a --initial-cluster a=http://a:1,ab=http://ab:1,a=http://a:2"
    container = {"command": [flags, "--initial-advertise-peer-urls=http://$IP:1,http://$IP:2"]}
    assert "peer-urls http://a:1,http://a:2 &&" in build_restore_script("etcd", node=container)


@pytest.mark.parametrize(
    ("version", "code"), [("3.5.0", 1), ("3.5.9", 1), ("3.5.10", 0), ("3.5.21", 0), ("3.6.0", 0)]
)
def test_first_restore_step_rejects_etcdutl_older_than_3_5_10(version, code):
    """Those versions can't raise the revision."""
    tool = f"etcdutl() {{ echo etcdutl version: {version}; echo API version: {version[:3]}; }}"
    check = build_restore_script("etcd", node={}).splitlines()[0]
    assert subprocess.run(["sh", "-c", f"{tool}\n{check}"], check=False).returncode == code


@pytest.mark.parametrize(
    ("tool", "left"),
    [
        ("false", {"data/member/old", "wal/old"}),
        (
            "mkdir -p $5/member/wal; touch $5/member/new $5/member/wal/new",
            {"data/member/new", "wal/new", "data/before-now/old", "wal-before-now/old"},
        ),
    ],
    ids=["fails", "works"],
)
def test_etcds_old_data_are_moved_only_after_a_restore_and_never_deleted(tmp_path, tool, left):
    """``tool`` is the body of a fake etcdutl, whose ``$5`` is the new data directory. ``left``
    lists the files that must exist afterwards."""
    for folder in ("data/member", "wal"):
        (tmp_path / folder).mkdir(parents=True)
        (tmp_path / folder / "old").touch()
    flags = f"--data-dir {tmp_path}/data --wal-dir {tmp_path}/wal --name a --initial-cluster b"
    commands = build_restore_script(
        "etcd", node={"command": [flags, "--initial-advertise-peer-urls=c"]}
    )
    etcdutl = f'etcdutl() {{ [ "$2" = restore ] || return; {tool}; }}'
    subprocess.run(["sh", "-c", f"{etcdutl}\n{commands}"], check=False)
    files = (path for path in tmp_path.rglob("*") if path.is_file())
    assert {str(path.relative_to(tmp_path)) for path in files} == left


@pytest.mark.parametrize(
    "revision",
    [5, 10**12, 10**14 - 10**10, 1_790_000_000_000_000],
    ids=["never restored", "restored before", "ahead of the clock", "restored by 0.10.0"],
)
def test_the_printed_revision_is_the_one_that_the_launcher_would_choose(
    tmp_path, monkeypatch, revision
):
    monkeypatch.setattr(time, "time", lambda: 1_800_000_000.0)
    flags = f"--data-dir {tmp_path} --name a --initial-cluster a=b"
    etcdutl = (
        f"""etcdutl() {{ [ "$2" = status ] && echo '{{"revision":{revision}}}' || echo "$@"; }}"""
    )
    script = f"{etcdutl}\n{build_restore_script('etcd', node={'command': [flags]})}"
    printed = subprocess.run(["sh", "-c", script], capture_output=True, text=True).stdout
    assert f"--bump-revision {choose_revision_bump(revision, time.time())} " in printed
