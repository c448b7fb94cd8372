"""Tests what clients, the load balancer and an operator see: forwarding, ports and logs."""

import contextlib
import queue
import re
from pathlib import Path

import grpc
import pytest

from quorumshift.config.load_balancer import GRPC_HEALTH_METHOD
from quorumshift.doctor.package_copies import get_shipped
from tests.servers.examples.cluster import KV_PORT
from tests.servers.http.cluster import PORT, start_json_server
from tests.servers.packages.cluster import MIB, Cluster
from tests.servers.packages.namespaces import in_namespaces
from tests.servers.packages.writers import losing_no_write

pytestmark = pytest.mark.slow
HEALTH_PORT = 9090


def open_channel(address: str) -> grpc.Channel:
    return grpc.insecure_channel(f"{address}:{KV_PORT}", [("grpc.enable_http_proxy", 0)])


def lose_quorum(cluster: Cluster) -> str:
    survivor, *others = cluster.voters
    for address in others:
        cluster.crash(address)
    cluster.wait_for("no leader", lambda: cluster.status(survivor)["leader"] is None)
    return survivor


@pytest.mark.seam("raft-package")
def test_forwarded_request_is_applied_once_even_if_its_response_is_lost(cluster: Cluster) -> None:
    _, (follower, _) = cluster.split_roles()
    methods = ("GET", "HEAD", "POST", "PUT", "DELETE")
    for method in methods:
        assert cluster.call(follower, "GET", "/all")[0] == 200  # leaves a connection to reuse
        with cluster.connect(follower, KV_PORT) as connection, contextlib.suppress(OSError):
            connection.request(method, f"/add/{method}?panic", headers={"Idempotency-Key": "1"})
            assert connection.getresponse().status >= 500
    assert cluster.read_all(follower) == {"order": "paid"} | dict.fromkeys(methods, "1")


def test_open_connection_never_reads_a_discarded_state(cluster: Cluster) -> None:
    """The connection is quiet while its node hands over, loads a snapshot and leads again."""
    old, (other, _) = cluster.split_roles()
    with cluster.open_session(old) as read:
        assert read("order") == "paid"
        cluster.make_leader(other)
        cluster.remove(old)
        cluster.put("order", "shipped", other)
        for _ in range(100):
            cluster.put("large", "x" * MIB, other)
        cluster.download_snapshot(other)
        cluster.add_voter(old, (other,))
        cluster.make_leader(old)
        assert cluster.compute_checksums(old, (old,))[0]["since"], "it loaded no snapshot"

        assert read("order") in ("shipped", "")


def test_connections_counts_sessions_but_not_idle_connections(cluster: Cluster) -> None:
    leader, (follower, _) = cluster.split_roles()

    def wait_for_count(address: str, count: int) -> None:
        cluster.wait_for(
            f"{count} connections", lambda: cluster.check_status(address)["connections"] == count
        )

    for address in (leader, follower):
        with cluster.connect(address, KV_PORT) as idle:
            idle.request("GET", "/all")
            idle.getresponse().read()
            wait_for_count(address, 0)
            with cluster.open_session(address) as read:
                assert read("order") == "paid"
                wait_for_count(address, 1)
            wait_for_count(address, 0)


def test_configured_health_path_and_port_answer_without_a_quorum(make_cluster) -> None:
    cluster = make_cluster()
    cluster.variables["QUORUMSHIFT_HEALTH_PATH"] = "/healthz"
    cluster.variables["QUORUMSHIFT_HEALTH_PORT"] = str(HEALTH_PORT)
    cluster.found(spares=0)
    survivor = lose_quorum(cluster)

    def check() -> None:
        for path, port in (("/healthz", KV_PORT), ("/health", KV_PORT), ("/healthz", HEALTH_PORT)):
            assert cluster.call(survivor, "GET", path, port=port)[0] == 200, (path, port)

    check()
    assert cluster.call(survivor, "GET", "/all")[0] == 503
    cluster.crash_server(survivor)
    check()


@in_namespaces
def test_task_on_ecs_answers_on_localhost(program: str, folder: Path) -> None:
    class Task(Cluster):
        def build_command(self, address: str, founders: tuple[str, ...]) -> list[str]:
            return [self.program]

    cluster = Task(folder, program)
    task, metadata, _ = cluster.voters
    start_json_server(metadata, lambda *_: (200, {"Networks": [{"IPv4Addresses": [task]}]}))
    cluster.variables["ECS_CONTAINER_METADATA_URI_V4"] = f"http://{metadata}:{PORT}"
    cluster.variables["QUORUMSHIFT_HEALTH_PORT"] = str(HEALTH_PORT)
    cluster.boot(task)
    for address in (task, "localhost"):
        for port in (KV_PORT, HEALTH_PORT):
            assert cluster.call(address, "GET", "/health", port=port)[0] == 200, (address, port)


def test_grpc_stream_reaches_the_leader_through_any_node(cluster: Cluster) -> None:
    leader, (follower, _) = cluster.split_roles()
    for address in (leader, follower):
        with open_channel(address) as channel:
            requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
            call = channel.stream_stream("/test.Echo/Stream")(iter(requests.get, None), timeout=60)
            for message in (b"first", b"second", b"x" * MIB):
                requests.put(message)
                assert next(call) == message  # so neither direction waits for the stream's end
            requests.put(None)
            assert list(call) == []
            assert ("node", leader) in call.trailing_metadata()


def test_load_balancers_grpc_health_check_gets_a_status_without_a_quorum(cluster: Cluster) -> None:
    """A node that waited for a leader would return UNAVAILABLE, and only after the timeout."""
    with open_channel(lose_quorum(cluster)) as channel:
        call = channel.unary_unary(GRPC_HEALTH_METHOD).future(b"", timeout=60)
        assert call.code() in (grpc.StatusCode.OK, grpc.StatusCode.UNIMPLEMENTED), call.details()
        assert "http2 header" not in call.details()  # the client made it up from an HTTP status


def test_healthy_handover_logs_no_error(cluster: Cluster) -> None:
    blue, green = cluster.voters, cluster.boot_spares()
    with losing_no_write(cluster, blue) as writers:
        cluster.download_snapshot(cluster.find_leader())
        cluster.hand_over(blue, green)
        writers.addresses = green
    for address in blue:
        cluster.terminate(address)
    assert [cluster.wait_for_exit(address) for address in blue] == [0] * 3
    cluster.assert_same_data(green)
    lines = [line for one in blue + green for line in cluster.read_log(one).splitlines()]
    assert [line for line in lines if re.search(r"\bERROR\b", line)] == []


def test_election_leaves_a_line_in_the_log(cluster: Cluster) -> None:
    leader, followers = cluster.split_roles()
    before = {address: len(cluster.read_log(address)) for address in followers}
    cluster.crash(leader)
    new = cluster.find_leader(followers)
    cluster.wait_for("the line", lambda: "leader" in cluster.read_log(new)[before[new] :].lower())


def test_member_and_idle_node_report_their_package(cluster: Cluster, language: str) -> None:
    expected = {"language": language, "version": get_shipped(language).version}
    for address in (cluster.voters[0], *cluster.boot_spares(1)):
        assert cluster.check_status(address)["package"] == expected
