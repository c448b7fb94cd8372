"""Tests who gets into a cluster that has ``raft.secure``, as its users change. etcd is real."""

import contextlib
import http.client
import json

import pytest

from quorumshift.adapters.new_secrets import build_user_secret
from tests.etcd_releases import CURRENT
from tests.launcher.frames import DATA, HEADERS, RawClient
from tests.launcher.restore.bench import GOOD
from tests.launcher.restore.real import launch_bench
from tests.launcher.secure import (
    PORT,
    Application,
    build_tls,
    read_admin_secret,
    read_client_secret,
)
from tests.launcher.tasks import b64
from tests.launcher.test_secure_cluster import MINOR_VERSIONS, build_variables
from tests.rehearsal.fleet import until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


class Cluster:
    """One voter at ``address``, and its administrator."""

    def __init__(self, bench):
        self.bench, self.variables = bench, bench.variables
        self.address = bench.find_leader()
        self.app = Application.of(self.variables)
        until(lambda: self.app.can_write(self.address))

    def administer(self, path, **body):
        return self.bench.call_etcd(f"/v3/auth/{path}", **body)

    def issue(self, username, prefix=""):
        return build_user_secret("", read_admin_secret(self.variables), username, prefix)

    def start_a_task(self, **changes):
        """Start a task as ECS would after these changes to the secrets, let it apply them, and
        stop it. It forwards a write only after that."""
        variables = self.variables | {f"QUORUMSHIFT_{key}": changes[key] for key in changes}
        address = self.bench.fleet.listening(**variables)
        until(lambda: Application(read_admin_secret(variables)).can_write(address))
        self.bench.end_task(address)

    def limit_app_to_orders(self):
        keys = {"permType": "READWRITE", "key": b64("orders/"), "range_end": b64("orders0")}
        self.administer("role/add", name="orders")
        self.administer("role/grant", name="orders", perm=keys)
        self.administer("user/grant", user="app", role="orders")
        self.administer("user/revoke", name="app", role="app")

    def list_writable(self, application):
        """A change to the users can overtake a token, so try until etcd has judged the write."""

        def judge(key):
            response = application.call(self.address, "/v3/kv/put", key=b64(key))
            return "is old" not in response.message and [response.ok]

        keys = ("orders/1", "payroll/1")
        return [key for key in keys if until(lambda key=key: judge(key))[0]]

    def watch(self, secret, key=b"orders/1"):
        client = RawClient(self.address, build_tls(secret))
        client.begin_call("Watch/Watch")
        client.send_key(key, is_watch=True)
        assert b"denied" not in client.read_until(DATA)
        return contextlib.closing(client)


@contextlib.contextmanager
def launch_cluster(folder, minor=CURRENT):
    with launch_bench(folder, size=1, **build_variables(minor)) as bench:
        yield Cluster(bench)


@pytest.mark.parametrize("minor", MINOR_VERSIONS)
def test_a_further_user_gets_its_prefix_and_a_rotation_gains_nothing(tmp_path, minor):
    with launch_cluster(tmp_path, minor) as cluster:
        first = Application(cluster.issue("orders", "orders/"))
        assert cluster.list_writable(first) == ["orders/1"]
        assert cluster.list_writable(Application(cluster.issue("all"))) == ["orders/1", "payroll/1"]

        cluster.limit_app_to_orders()
        assert cluster.list_writable(Application(cluster.issue("app.2"))) == ["orders/1"]
        assert cluster.list_writable(cluster.app) == ["orders/1"]

        cluster.administer("user/delete", name="orders")
        until(lambda: first.is_refused(cluster.address))
        assert "orders" not in cluster.administer("user/list")["users"]
        assert cluster.list_writable(Application(cluster.issue("orders.2", "orders/"))) == []


def test_a_user_that_is_created_again_never_reaches_keys_outside_its_new_prefix(tmp_path):
    with launch_cluster(tmp_path) as cluster:
        everything = Application(cluster.issue("billing"))
        assert cluster.list_writable(everything) == ["orders/1", "payroll/1"]
        narrowed = Application(cluster.issue("billing", "orders/"))
        assert cluster.list_writable(narrowed) == ["orders/1"]
        assert cluster.list_writable(everything) == ["orders/1"]

        cluster.administer("user/add", name="by-hand", password="password")
        cluster.administer("user/grant", user="by-hand", role="app")
        for user, prefix in (("billing", "payroll/"), ("billing.2", "x/"), ("by-hand", "orders/")):
            refusal = Application(cluster.issue(user, prefix)).log_in(cluster.address)
            assert (refusal.status, "outside its prefix" in refusal.message) == (403, True)
        cluster.administer("user/revoke", name="billing", role="keys:orders/*")
        assert Application(cluster.issue("billing", "payroll/")).log_in(cluster.address).ok


def test_an_edited_client_user_inherits_only_from_earlier_client_users(tmp_path):
    with launch_cluster(tmp_path) as cluster:
        for user in ("approvals", "app-metrics"):
            assert cluster.list_writable(Application(cluster.issue(user, "payroll/")))
        cluster.start_a_task(CLIENT_USER="app-2", CLIENT_PASSWORD="second")
        assert cluster.administer("user/get", name="app-2")["roles"] == ["app"]


def test_a_new_task_never_gives_more_than_an_administrator_has_left(tmp_path):
    with launch_cluster(tmp_path) as cluster:
        cluster.limit_app_to_orders()
        cluster.start_a_task(CLIENT_USER="app-2", CLIENT_PASSWORD="second")
        edited = {"QUORUMSHIFT_CLIENT_USER": "app-2", "QUORUMSHIFT_CLIENT_PASSWORD": "second"}
        assert cluster.list_writable(Application.of(cluster.variables | edited)) == ["orders/1"]

        cluster.administer("user/revoke", name="app", role="orders")
        cluster.start_a_task()
        assert cluster.list_writable(cluster.app) == []

        cluster.administer("user/changepw", name="app", password="the administrator's")
        cluster.start_a_task()
        assert not cluster.app.log_in(cluster.address).ok

        cluster.administer("user/delete", name="app")
        cluster.start_a_task()
        assert "app" not in cluster.administer("user/list")["users"]
        assert cluster.bench.build_launcher_checks().find_client_problem([cluster.address]) == ""


def test_a_new_task_changes_no_user_of_an_earlier_release_until_something_else_does(tmp_path):
    """Any change would make the running clients' tokens stale."""
    with launch_cluster(tmp_path) as cluster:

        def list_records():
            return [role for role in cluster.administer("role/list")["roles"] if ":" in role]

        for role in list_records():
            cluster.administer("role/delete", role=role)
        revision = cluster.administer("status")["authRevision"]
        new_task = cluster.bench.fleet.listening(**cluster.variables)
        until(lambda: cluster.app.can_write(new_task))
        assert cluster.administer("status")["authRevision"] == revision

        cluster.administer("user/delete", name="app")
        until(lambda: len(list_records()) == 2)
        cluster.start_a_task()
        assert "app" not in cluster.administer("user/list")["users"]


def test_a_restore_keeps_the_current_logins_although_an_older_task_runs(tmp_path):
    with launch_cluster(tmp_path) as cluster:
        bench = cluster.bench
        bench.bucket.saved[GOOD] = bench.take_snapshot()
        further = Application(cluster.issue("orders", "orders/"))
        assert cluster.list_writable(further) == ["orders/1"]
        bench.variables = cluster.variables | {"QUORUMSHIFT_CLIENT_PASSWORD": "current"}
        current = Application.of(bench.variables)
        bench.size = 3
        bench.regrow()
        assert not cluster.app.can_write(cluster.address)

        assert bench.run_command().done
        for address in bench.list_running():
            if address not in bench.stopping:
                until(lambda address=address: current.can_write(address))
        cluster.address = bench.find_leader()
        assert cluster.list_writable(cluster.app) == []
        until(lambda: cluster.list_writable(further) == ["orders/1"])


def test_only_a_deleted_users_watches_are_closed(tmp_path):
    with launch_cluster(tmp_path) as cluster, contextlib.ExitStack() as stack:

        def watch_over_json(secret, login):
            connection = http.client.HTTPSConnection(
                cluster.address, PORT, timeout=60, context=build_tls(secret)
            )
            stack.enter_context(contextlib.closing(connection))
            body = json.dumps({"create_request": {"key": b64("orders/1")}})
            token = Application(login).log_in(cluster.address).body["token"]
            connection.request("POST", "/v3/watch", body, {"Authorization": token})
            events = connection.getresponse()
            assert json.loads(events.readline())["result"]["created"]
            return events

        app, retired = read_client_secret(cluster.variables), cluster.issue("retired")
        retired_grpc, app_grpc = (stack.enter_context(cluster.watch(one)) for one in (retired, app))
        retired_json = [watch_over_json(retired, retired), watch_over_json(app, retired)]
        app_json = watch_over_json(app, app)

        cluster.administer("user/delete", name="retired")
        assert b"no longer available" in retired_grpc.read_until(HEADERS)
        for events in retired_json:
            with pytest.raises(http.client.IncompleteRead):
                events.read()
        assert cluster.app.call(
            cluster.address, "/v3/kv/put", key=b64("orders/1"), value=b64("new")
        ).ok
        assert b"new" in app_grpc.read_until(DATA)
        assert b64("new").encode() in app_json.readline()
        with contextlib.closing(RawClient(cluster.address, build_tls(retired))) as again:
            again.begin_call("KV/Range")
            assert b"does not exist" in again.read_until(HEADERS)


def test_a_connection_without_a_known_user_is_closed_only_when_a_user_is_deleted(tmp_path):
    """The launcher can't read a gRPC client's token, and root's certificate has no name."""
    with launch_cluster(tmp_path) as cluster:
        tls = build_tls(read_admin_secret(cluster.variables))
        with RawClient(cluster.address, tls) as client:
            assert cluster.list_writable(Application(cluster.issue("retired")))
            client.begin_call("KV/Range")
            client.send_key(b"key", 1)
            client.read_until(HEADERS)
            cluster.administer("user/delete", name="retired")
            assert client.receives_graceful_goaway()
            client.wait_until_closed()
