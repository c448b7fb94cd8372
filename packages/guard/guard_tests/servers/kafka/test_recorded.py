"""Tests the Kafka adapter against responses recorded from Kafka 4.4.0.

Node 1 is only a controller, nodes 2 and 3 have both roles, and node 4 is only a broker. Topic
``orders`` is on every broker, and ``scratch`` only on node 2. In ``broker_down``, node 4 is down
and ``scratch`` is being reassigned to it. In ``controller_down``, node 1 is down.

A report's ``needed`` is the reason why the node must not stop.
"""

import pytest
from kafka.protocol.admin import DescribeConfigsResponse, DescribeQuorumResponse
from kafka.protocol.metadata import MetadataResponse

from guard_tests.servers.kafka.recordings import decode_response, load_recording, replay
from quorumshift.adapters.access import Access
from quorumshift.cli.main import main
from quorumshift.domain.cluster.observation import Colour, MemberListSource, Task
from quorumshift_guard.servers.kafka import KIND
from quorumshift_guard.servers.kafka.client import KafkaClient
from quorumshift_guard.servers.kafka.config import KafkaOptions
from quorumshift_guard.servers.kafka.control import KafkaNodes

ONE, TWO, THREE, FOUR = ADDRESSES = [f"127.0.0.{node}" for node in (1, 2, 3, 4)]


def make_adapter():
    return KafkaNodes(KafkaClient(9092, 9093, KafkaOptions(), Access()), KIND.full_capabilities)


def observe_recording(responses, volumes=("/proc/self/cwd",), new=()):
    """The default volume holds the recorded ``log.dirs``. ``new`` lists the replacement tasks."""
    tasks = [
        Task(address, address, Colour.BLUE, True, 1.0, volumes=volumes, unproven=address in new)
        for address in ADDRESSES
    ]
    with replay(responses):
        return make_adapter().observe_tasks(tasks)


def list_releasable(view):
    return [
        address
        for address, report in view.reports.items()
        if not (report.unhealthy_reason or report.needed)
    ]


def edit_responses(responses, address, kind, change):
    """Apply ``change`` to each of a broker's responses of one kind."""
    broker_responses = responses[f"{address}:9092"]
    for request, body in broker_responses.items():
        api, version, _ = request.split(" ")
        if kind.name == f"{api}Response":
            response = decode_response(kind, bytes.fromhex(body), version=int(version[1:]))
            change(response)
            broker_responses[request] = response.encode(version=int(version[1:])).hex()


def test_any_node_of_a_healthy_cluster_may_stop_and_the_active_controller_goes_last():
    view = observe_recording(load_recording("healthy"))
    assert list_releasable(view) == ADDRESSES
    (leader,) = (at for at, report in view.reports.items() if report.leader)
    assert [at for at, report in view.reports.items() if report.cannot_leave] == [leader]


def test_warning_lists_topics_with_a_single_replica():
    (warning,) = observe_recording(load_recording("healthy")).warnings
    assert warning.endswith(": scratch")


def test_the_broker_with_the_only_copy_stays_if_it_has_no_volume():
    view = observe_recording(load_recording("healthy"), volumes=())
    assert list_releasable(view) == [ONE, THREE, FOUR]
    assert "only current copy of partition scratch-0" in view.reports[TWO].needed


def test_broker_must_stay_if_a_partition_would_fall_below_min_insync_replicas():
    view = observe_recording(load_recording("broker_down"))
    assert list_releasable(view) == [ONE]
    assert "partition orders-0 would be below min.insync.replicas" in view.reports[TWO].needed


def test_a_replica_that_a_reassignment_is_adding_is_not_counted():
    with replay(load_recording("broker_down")):
        partitions = make_adapter().read_cluster(ADDRESSES).metadata.partitions
    replicas = {partition.topic: partition.replicas for partition in partitions}
    assert replicas == {"orders": (2, 3, 4), "scratch": (2,)}


def test_no_controller_may_stop_while_another_is_down():
    assert list_releasable(observe_recording(load_recording("controller_down"))) == [FOUR]


def test_no_node_is_ready_without_a_quorum():
    view = observe_recording(load_recording("no_quorum"))
    assert list_releasable(view) == []
    assert "no active controller" in view.reports[TWO].unhealthy_reason


@pytest.mark.parametrize(
    "user", ["no_cluster", "no_cluster_configs", "no_topics", "no_topic_configs"]
)
def test_a_missing_permission_makes_the_cluster_unknown(user):
    """Each recording was made as a user who lacks one Describe or DescribeConfigs permission."""
    view = observe_recording(load_recording(user))
    assert view.membership is MemberListSource.UNKNOWN
    assert "lacks the Describe" in view.unknown[0]


@pytest.mark.parametrize("stale", [TWO, THREE])
def test_one_broker_with_stale_metadata_does_not_hide_a_missing_replica(stale):
    responses = load_recording("broker_down")
    before = load_recording("healthy")[f"{stale}:9092"]
    responses[f"{stale}:9092"] |= {
        request: body
        for request, body in before.items()
        if not request.startswith("DescribeQuorum")
    }
    view = observe_recording(responses)
    assert "orders-0" in view.reports[TWO].needed
    assert "orders-0" in view.reports[THREE].needed


def test_a_fenced_broker_is_not_ready_although_its_own_metadata_looks_healthy():
    responses = load_recording("broker_down")
    before = load_recording("healthy")[f"{FOUR}:9092"]
    responses[f"{FOUR}:9092"] = {
        request: body
        for request, body in before.items()
        if not request.startswith("DescribeQuorum")
    }
    view = observe_recording(responses)
    assert list_releasable(view) == [ONE]
    assert view.reports[FOUR].needed == ""


def test_an_unreadable_min_insync_replicas_is_not_replaced_by_a_default():
    def hide_minimum(response):
        for result in response.results:
            result.configs = [each for each in result.configs if each.name != "min.insync.replicas"]

    responses = load_recording("healthy")
    responses[f"{FOUR}:9092"] = responses[f"{TWO}:9092"] | responses[f"{FOUR}:9092"]
    for address in (TWO, THREE, FOUR):
        edit_responses(responses, address, DescribeConfigsResponse, hide_minimum)
    view = observe_recording(responses)
    for address in (TWO, THREE, FOUR):
        assert "didn't return min.insync.replicas" in view.reports[address].unhealthy_reason


def test_controller_that_leads_a_separate_quorum_is_ignored():
    responses = load_recording("healthy")
    (request,) = (name for name in responses[f"{TWO}:9092"] if name.startswith("DescribeQuorum"))
    body = bytes.fromhex(responses[f"{TWO}:9092"][request])
    response = decode_response(
        DescribeQuorumResponse, body[1:], version=1
    )  # the first byte is the header's
    log = response.topics[0].partitions[0]
    log.leader_id, log.leader_epoch = 1, 99
    log.current_voters = [voter for voter in log.current_voters if voter.replica_id == 1]
    responses[f"{ONE}:9093"][request] = (body[:1] + response.encode(version=1)).hex()
    with replay(responses):
        assert make_adapter().read_cluster(ADDRESSES).quorum.voters == {1, 2, 3}


def test_a_broker_of_another_cluster_is_not_ready():
    responses = load_recording("healthy")
    edit_responses(
        responses, FOUR, MetadataResponse, lambda found: setattr(found, "cluster_id", "other")
    )
    assert "its cluster ID is other" in observe_recording(responses).reports[FOUR].unhealthy_reason


@pytest.mark.parametrize(
    "request_name", sorted(load_recording("healthy")[f"{TWO}:9092"]), ids=lambda name: name[:30]
)
def test_a_truncated_response_never_makes_a_node_ready(request_name):
    responses = load_recording("healthy")
    own = responses[f"{TWO}:9092"]
    own[request_name] = own[request_name][:20]
    assert TWO not in list_releasable(observe_recording(responses))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("recording", "code", "text"),
    [("healthy", 0, "controller 1 is in sync"), ("broker_down", 4, "partition orders-0")],
)
def test_raft_check_reports_each_node(recording, code, text, capsys):
    urls = [f"{address}:9092" for address in ADDRESSES]
    with replay(load_recording(recording)):
        assert main(["raft", "check", "--dialect", "kafka", *urls]) == code
    assert text in " ".join(capsys.readouterr().out.split())


@pytest.mark.parametrize(
    ("closed", "new", "fails"),
    [
        pytest.param([4], [FOUR], True, id="wrong-address"),
        pytest.param([4], ADDRESSES, True, id="last-broker"),
        pytest.param([], [FOUR], False, id="right-address"),
        pytest.param([2, 3, 4], [FOUR], False, id="no-route-to-any-broker"),
        pytest.param([2, 3], [FOUR], False, id="fix-for-the-old-brokers"),
    ],
)
def test_a_replacement_must_accept_connections_at_its_advertised_address(closed, new, fails):
    """``closed`` lists the brokers that advertise a port on which nothing listens."""

    def advertise(response):
        for broker in response.brokers:
            broker.host = f"127.0.0.{broker.node_id}"
            broker.port = 29092 if broker.node_id in closed else 9092

    responses = load_recording("healthy")
    for address in (TWO, THREE):
        edit_responses(responses, address, MetadataResponse, advertise)
    view = observe_recording(responses, new=new)
    assert list_releasable(view) == ([ONE, TWO, THREE] if fails else ADDRESSES)
    assert ("advertises 127.0.0.4:29092" in view.reports[FOUR].unhealthy_reason) == fails
