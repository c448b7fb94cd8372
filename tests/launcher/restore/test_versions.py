"""Tests restores that depend on etcd's version or file format, with real launchers. The keys are
those of test_overwrite.py."""

import os
import signal

import pytest

from quorumshift.domain.cluster.launchers import Launcher
from quorumshift.domain.errors import ChangeRefused
from quorumshift.domain.releases import VERSION
from quorumshift.domain.version_numbers import parse_version
from quorumshift.servers.etcd.snapshot_file import read_storage_version
from tests.etcd_releases import CURRENT, build_path, read_pinned_version
from tests.launcher.restore.bench import GOOD, LAMBDA_SECONDS
from tests.launcher.restore.real import build_earlier_launcher, launch_bench
from tests.launcher.tasks import b64
from tests.rehearsal.fleet import until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

CURRENT_VERSION = tuple(map(int, CURRENT.split(".")))
OLDER = "3.6"
RELEASE_0_10_0 = "805c5df9"


def read_header(bench):
    return bench.call_etcd("/v3/kv/range", key=b64("any"))["header"]


def lose_every_task(bench, **variables):
    for address in bench.list_running():
        bench.end_task(address)
    addresses = [bench.fleet.start(**bench.variables | variables) for _ in range(2)]
    until(lambda: set(bench.port.have_data(addresses).values()) == {False})


def restore_on_the_lowest_address(bench, location):
    """Make the highest address lead first, so that the same task loads every snapshot."""
    leader = max(bench.list_running())
    bench.connect().transfer(bench.observe().node(leader).raft_id, [bench.find_leader()])
    result = bench.run_command(location)
    assert result.done, result
    bench.end_task(leader)
    return result


@pytest.mark.seam("etcd")
def test_every_restore_has_a_new_cluster_id_and_revisions_above_all_earlier_ones(tmp_path):
    """This restores a snapshot, undoes that, and restores the same snapshot after a total loss."""
    with launch_bench(tmp_path, PATH=build_path()) as bench:
        bench.delete_a_key_after_a_snapshot()
        clusters = []

        def check_cluster_and_write():
            header = read_header(bench)
            assert header["cluster_id"] not in [earlier["cluster_id"] for earlier in clusters]
            if clusters:
                last_seen = {"key": b64("any"), "revision": clusters[-1]["revision"]}
                old_read = bench.build_client().post(
                    bench.find_leader(), "/v3/kv/range", last_seen, 10
                )
                assert "compacted" in old_read.message, "a watch would resume without an error"
            for _ in range(20):
                bench.put("counter")
            clusters.append(read_header(bench))

        check_cluster_and_write()
        first = restore_on_the_lowest_address(bench, GOOD)
        check_cluster_and_write()
        bench.regrow()
        second = restore_on_the_lowest_address(bench, first.undo.location)
        assert second.plan.address == first.plan.address
        check_cluster_and_write()
        lose_every_task(bench)
        assert bench.run_command(GOOD).done
        check_cluster_and_write()


def test_a_snapshot_from_a_newer_etcd_is_refused_and_never_blocks_an_older_one(tmp_path):
    newer = "s3://kept/2027-01-15/after-upgrade.db"
    with launch_bench(tmp_path, size=1, PATH=build_path(OLDER)) as bench:
        bench.delete_a_key_after_a_snapshot()
        (tmp_path / "newer").mkdir()
        with launch_bench(tmp_path / "newer", size=1, PATH=build_path()) as upgraded:
            until(lambda: upgraded.call_etcd("/v3/maintenance/status").get("storageVersion"))
            content = bench.bucket.saved[newer] = upgraded.take_snapshot()
            assert upgraded.port.fetch_launchers(upgraded.list_running()) == {
                upgraded.find_leader(): Launcher(
                    parse_version(VERSION), parse_version(read_pinned_version())
                )
            }
        refusal = f"saved by etcd {CURRENT}, and the tasks run etcd {OLDER}"
        bench.fleet.listening(PATH=build_path(OLDER))
        assert refusal in bench.run_command(newer).plan.reason
        assert bench.read_keys() == {"later"}

        lose_every_task(bench)
        assert refusal in bench.run_command(newer).plan.reason
        # Older stacks don't check, so the launcher has to back out.
        target = min(bench.list_running())
        bench.port.restore(target, len(content), [content], 60)
        bench.fleet.says(target, "the restored data has been deleted")
        result = bench.run_command(GOOD)
        assert (result.plan.address, bench.read_keys()) == (target, {"precious"})


def test_a_restored_member_that_has_served_keeps_its_data_after_a_crash(tmp_path):
    with launch_bench(tmp_path, size=1, PATH=build_path()) as bench:
        bench.delete_a_key_after_a_snapshot()
        lose_every_task(bench)
        target = bench.run_command(GOOD).plan.address
        bench.put("acknowledged")
        os.kill(bench.fleet.etcd(target), signal.SIGKILL)
        bench.fleet.says(target, "Restarting it with its existing data")
        assert bench.read_keys() == {"precious", "acknowledged"}
        with pytest.raises(ChangeRefused, match="already has cluster data"):
            bench.port.restore(target, 4, [b"none"], 60)


@pytest.mark.parametrize("speaks_grpc", [False, True], ids=["json", "grpc"])
def test_a_snapshot_over_the_quota_is_refused_or_reported(tmp_path, speaks_grpc):
    with launch_bench(tmp_path, size=1, PATH=build_path()) as bench:
        for number in range(8):
            bench.call_etcd("/v3/kv/put", key=b64(f"large/{number}"), value=b64("x" * 300_000))
        large = bench.save("s3://kept/2027-01-15/large.db")
        bench.speaks_grpc = speaks_grpc
        bench.variables["ETCD_QUOTA_BACKEND_BYTES"] = "2000000"
        lose_every_task(bench)
        result = bench.run_command(large)
        assert result.done
        assert "NOSPACE" in result.rejects_writes
        assert "large/0" in bench.read_keys()
        assert "quota is 2,000,000 bytes" in bench.run_command(large).plan.reason


def test_the_version_is_found_in_a_snapshot_whose_root_bucket_has_several_pages(tmp_path):
    """bbolt stores a bucket of up to a quarter page inside the root bucket."""
    with launch_bench(tmp_path, size=1, PATH=build_path()) as bench:
        until(lambda: bench.call_etcd("/v3/maintenance/status").get("storageVersion"))
        bench.call_etcd("/v3/auth/role/add", name="r" * 450)
        bench.call_etcd("/v3/auth/user/add", name="u" * 450, options={"no_password": True})
        bench.call_etcd("/v3/kv/put", key=b64("storageVersion9.9.0"), value=b64("x" * 850))
        for _ in range(20):
            bench.call_etcd("/v3/lease/grant", TTL=600)
        content, offsets = bench.take_snapshot(), set()

    def read(start, size):
        offsets.add(start)
        return content[start : start + size]

    assert read_storage_version(read) == CURRENT_VERSION
    assert len(offsets) == 3, "the file's header, a branch page and a leaf page"


def test_a_restored_revision_has_14_digits_unless_0_10_0_has_restored_the_service(tmp_path):
    with launch_bench(tmp_path, size=2, PATH=build_path()) as bench:
        bench.delete_a_key_after_a_snapshot()
        current_launcher = bench.fleet.launcher
        lose_every_task(bench)
        assert restore_after_total_loss(bench) < 10**14

        bench.fleet.launcher = build_earlier_launcher(RELEASE_0_10_0, tmp_path)
        lose_every_task(bench)
        used = restore_after_total_loss(bench)
        assert used > 10**15

        bench.fleet.launcher = current_launcher
        lose_every_task(bench)
        assert restore_after_total_loss(bench) > used


def restore_after_total_loss(bench):
    """Restore the first snapshot, and return the revision."""
    recovery = bench.build_recovery(snapshot_location=GOOD)
    assert recovery.recover(recovery.plan().confirmation_key, LAMBDA_SECONDS).done
    return int(read_header(bench)["revision"])
