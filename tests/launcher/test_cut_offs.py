"""Tests that a restore gives back no access that an administrator took away. etcd is real."""

import contextlib
import os
import subprocess
import threading

import pytest

from quorumshift.servers.etcd.cut_offs import EtcdCutOffs
from quorumshift_rehearsal.service.node import CLIENT_PORT
from tests.etcd_releases import CURRENT, build_path
from tests.launcher.restore.bench import GOOD
from tests.launcher.secure import Application, read_admin_secret, write_pem_files
from tests.launcher.tasks import b64
from tests.launcher.test_users import launch_cluster
from tests.rehearsal.fleet import until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


@contextlib.contextmanager
def keep_trying(application, bench):
    """Check that an application that never stops reconnecting never writes."""
    done, successes = threading.Event(), []

    def try_every_task():
        while not done.wait(0.01):
            successes.extend(
                filter(
                    None,
                    (application.can_write(one, "orders/intruder") for one in bench.list_running()),
                )
            )

    thread = threading.Thread(target=try_every_task)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
    assert not successes


def restore(cluster):
    cluster.bench.size = 2
    cluster.bench.regrow()
    result = cluster.bench.run_command()
    assert result.done
    cluster.address = cluster.bench.find_leader()
    # Until the launcher has found the new leader, it tells every client to try again.
    until(lambda: Application(read_admin_secret(cluster.variables)).can_write(cluster.address))
    return result


def cut_off(cluster, user, application):
    cluster.administer("user/delete", name=user)
    until(lambda: application.is_refused(cluster.address))


@pytest.mark.seam("etcd")
def test_a_restore_keeps_access_away_until_the_printed_commands_give_it_back(tmp_path):
    with launch_cluster(tmp_path) as cluster:
        bench = cluster.bench
        deleted, rotated, limited = (
            Application(cluster.issue(user, prefix))
            for user, prefix in (("billing", "orders/"), ("web", "orders/"), ("batch", "payroll/"))
        )
        assert all(map(cluster.list_writable, (deleted, rotated, limited)))
        bench.save(GOOD)

        successor, later = (Application(cluster.issue(one, "orders/")) for one in ("web.2", "new"))
        assert cluster.list_writable(successor) == cluster.list_writable(later) == ["orders/1"]
        for user, application in (("billing", deleted), ("web", rotated), ("new", later)):
            cut_off(cluster, user, application)
        cluster.limit_app_to_orders()
        keys = {"key": b64("payroll/"), "range_end": b64("payroll0")}
        cluster.administer("role/grant", name="keys:payroll/*", perm={"permType": "READ", **keys})

        plan = bench.build_recovery().cut_offs.preview(cluster.address)
        assert "the user billing, the user new, the user web" in plan
        assert "app's role app" in plan
        with keep_trying(deleted, bench):
            result = restore(cluster)
        for application in (deleted, rotated, later):
            assert application.log_in(cluster.address).status == 403
        assert cluster.list_writable(successor) == ["orders/1"]
        assert cluster.list_writable(cluster.app) == ["orders/1"]
        assert cluster.list_writable(limited) == []
        assert "the user billing" in result.kept_out.text

        admin = read_admin_secret(cluster.variables)
        options = write_pem_files(admin, tmp_path / "root")
        options |= {
            "user": f"root:{admin['password']}",
            "endpoints": f"https://{cluster.address}:{CLIENT_PORT}",
        }
        variables = os.environ | {
            f"ETCDCTL_{name.upper()}": str(one) for name, one in options.items()
        }
        variables["PATH"] = build_path(CURRENT)
        for command in result.kept_out.commands:
            if "user add" in command and "billing" not in command:
                continue
            piped = command.replace("add billing", "add billing --interactive=false")
            subprocess.run(
                piped,
                shell=True,
                env=variables,
                input=f"{deleted.password}\n",
                text=True,
                check=True,
            )
        until(lambda: deleted.can_write(cluster.address, "orders/1"))
        assert cluster.list_writable(limited) == ["payroll/1"]
        assert cluster.list_writable(cluster.app) == ["orders/1", "payroll/1"]
        assert bench.cut_offs.preview(cluster.address).startswith(
            "An administrator has removed the user new and the user web,"
        )


@pytest.mark.parametrize("launcher_applies", [True, False])
def test_a_user_that_the_snapshot_lacks_is_not_created_again_with_revoked_access(
    tmp_path, monkeypatch, launcher_applies
):
    if not launcher_applies:
        monkeypatch.setattr(EtcdCutOffs, "send", lambda *_: None)
    with launch_cluster(tmp_path) as cluster:
        cluster.bench.save(GOOD)
        web, batch = (
            Application(cluster.issue(user, prefix))
            for user, prefix in (("web", "orders/"), ("batch", "payroll/"))
        )
        assert all(map(cluster.list_writable, (web, batch)))
        cluster.administer("user/revoke", name="web", role="keys:orders/*")
        keys = {"key": b64("payroll/"), "range_end": b64("payroll0")}
        cluster.administer("role/revoke", role="keys:payroll/*", **keys)
        restore(cluster)
        assert cluster.list_writable(web) == cluster.list_writable(batch) == []
        assert cluster.list_writable(cluster.app) == ["orders/1", "payroll/1"]


def test_the_function_keeps_a_user_out_if_the_launcher_did_not(tmp_path, monkeypatch):
    monkeypatch.setattr(EtcdCutOffs, "send", lambda *_: None)
    with launch_cluster(tmp_path) as cluster:
        billing = Application(cluster.issue("billing"))
        assert cluster.list_writable(billing)
        cluster.bench.save(GOOD)
        cut_off(cluster, "billing", billing)
        restore(cluster)
        assert "billing" not in cluster.administer("user/list")["users"]
        until(lambda: billing.is_refused(cluster.address))


def test_recording_unchanged_users_adds_no_entry_and_a_damaged_record_stops_no_restore(tmp_path):
    with launch_cluster(tmp_path) as cluster:
        bench = cluster.bench
        bench.save(GOOD)

        def read_index():
            status = bench.build_client().post(cluster.address, "/v3/maintenance/status", {}, 30)
            return status.body["raftIndex"]

        index = read_index()
        bench.cut_offs.record(cluster.address)
        assert read_index() == index

        bench.cut_offs.file.text, bench.cut_offs.file.write = "{", lambda _: None
        assert "may come back" in bench.cut_offs.preview("")
        assert "MAY BE BACK" in restore(cluster).kept_out.text
        until(lambda: cluster.app.can_write(cluster.address))
