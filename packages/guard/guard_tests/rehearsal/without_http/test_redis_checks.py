"""Tests the check containers that ``doctor`` prints, on real Redis with a delayed initial sync.

``ready`` passes on a node that is in sync, ``spare`` on a node that may be stopped, and ``leader``
on the primary.
"""

import contextlib
import os
import subprocess

import pytest

from awsstage.core.block import take_block
from awsstage.testing.service import until
from guard_tests.rehearsal.without_http.servers import INSTALLED
from guard_tests.servers.declared.sample_services import (
    ALL_SERVICES,
    get_suggested_sidecars,
    make_account_with_image,
)

PROGRAMS = INSTALLED / "redis-server-7.4.7/bin"


def command_succeeds(command):
    variables = {"PATH": f"{PROGRAMS}:{os.defpath}"}
    return subprocess.run(command, shell=True, env=variables, capture_output=True).returncode == 0


@pytest.fixture
def sentinels(tmp_path):
    """Address → the Sentinel of each of three nodes. The first is the primary."""
    if not PROGRAMS.exists():
        pytest.skip("run scripts/servers.sh")
    block = take_block()
    with contextlib.closing(block.lock), contextlib.ExitStack() as stack:

        def start(address, name, settings, *options):
            (folder := tmp_path / address).mkdir(exist_ok=True)
            (folder / name).write_text(f"bind {address}\nprotected-mode no\n{settings}\n")
            command = [PROGRAMS / "redis-server", name, *options]
            process = stack.enter_context(subprocess.Popen(command, cwd=folder))
            stack.callback(process.kill)
            return process

        primary, started = block.task(0), {}
        for host in map(block.task, range(3)):
            role = (
                "repl-diskless-sync-delay 600" if host == primary else f"replicaof {primary} 6379"
            )
            start(host, "server.conf", f"replica-announce-ip {host}\n{role}")
            watch = f"sentinel announce-ip {host}\nsentinel monitor shop {primary} 6379 2\n"
            watch += "sentinel down-after-milliseconds shop 5000"
            started[host] = start(host, "sentinel.conf", watch, "--sentinel")
        yield started


@pytest.mark.slow
def test_replica_is_not_ready_until_synced_and_may_not_stop_while_a_sentinel_is_down(
    sentinels, tmp_path
):
    account, file = make_account_with_image("redis:7.4", 6379), tmp_path / "quorumshift.toml"
    account.init(file, ALL_SERVICES)
    checks = {
        container["name"]: container["healthCheck"]["command"][1]
        for container in get_suggested_sidecars(account, file)[0]
    }

    def healthy(address):
        return {
            name
            for name, check in checks.items()
            if command_succeeds(check.replace("localhost", address))
        }

    primary, replica, other = sentinels
    until(
        lambda: command_succeeds(
            f"redis-cli -h {replica} -p 26379 info | grep slaves=2,sentinels=3"
        )
    )
    # The replica already answers PING, although its sync hasn't begun.
    assert command_succeeds(f"redis-cli -h {replica} ping | grep PONG")
    assert (healthy(primary), healthy(replica)) == ({"leader"}, set())
    assert command_succeeds(f"redis-cli -h {primary} config set repl-diskless-sync-delay 0")
    until(lambda: (healthy(primary), healthy(replica)) == ({*checks}, {"ready", "spare"}))
    sentinels[other].kill()
    until(lambda: healthy(replica) == {"ready"})
