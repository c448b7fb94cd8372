"""Tests building a cluster view from NATS replies, in states that are too brief on real servers.

The stream ``ORDERS`` has three replicas, and ``LOG`` has one.

A peer's ``lag`` is in log entries, of which 250 are allowed. ``silent`` is the seconds since the
leader heard from it, and 3 or more means lost contact.
"""

from dataclasses import replace

import pytest

from guard_tests.servers.nats.sample_streams import LOG, ORDERS, B, C, make_peer
from quorumshift.domain.cluster.data_loss import protect_data
from quorumshift.domain.cluster.observation import Colour, MemberListSource, Task
from quorumshift.domain.cluster.storage import Storage, StorageChange
from quorumshift.domain.ecs.task_definitions import Container, parse_container
from quorumshift.servers.statuses import UnreachableReason
from quorumshift_guard.servers.nats import KIND
from quorumshift_guard.servers.nats.replies import (
    ConsumerProgress,
    Server,
    StorageUsage,
)
from quorumshift_guard.servers.nats.view import build_view

SILENT = UnreachableReason("no answer")


def make_view(*, managed=True, **changes):
    """Return the view of servers a, b and c (10.0.0.1 to 10.0.0.3), led by a.

    ``changes`` maps a server's name to field overrides, to ``SILENT`` if it doesn't respond, or to
    ``None`` if it has no task.
    """
    template = Server(
        "", "", "", frozenset(), (2, 14, 7), "n", True, "a", 3, (B, C), (ORDERS,), "", None
    )
    answers = {}
    for number, name in enumerate(dict.fromkeys((*"abc", *changes)), 1):
        address, overrides = f"10.0.0.{number}", changes.get(name, {})
        if overrides is not None:
            answers[address] = (
                overrides
                if overrides is SILENT
                else replace(template, address=address, name=name, **overrides)
            )
    return build_view(answers, 250, managed=managed)


def report_followers(*peers, **changes):
    """Return the overrides for a server that reports ``peers`` as the followers of ``ORDERS``."""
    return {"replicas": (replace(ORDERS, peers=peers, **changes),)}


@pytest.mark.parametrize(
    ("changes", "membership"),
    [
        ({"c": SILENT}, MemberListSource.CONFIRMED),
        ({"c": {"leader": "c"}}, MemberListSource.CONFIRMED),
        ({"a": SILENT}, MemberListSource.UNKNOWN),
        ({"b": SILENT, "c": {"leader": ""}}, MemberListSource.LOCAL),
        ({"a": {"peers": (B,), "size": 2}}, MemberListSource.LOCAL),
        ({"a": {"peers": (B, C, make_peer("d"))}}, MemberListSource.LOCAL),
    ],
)
def test_member_list_is_confirmed_only_if_a_majority_agrees_on_leader_and_size(changes, membership):
    assert make_view(**changes).membership is membership


@pytest.mark.parametrize(
    ("changes", "says"),
    [
        ({}, ""),
        ({"a": report_followers(B, make_peer("c", current=False, lag=2))}, ""),
        ({"a": report_followers(B, make_peer("c", current=False, lag=251))}, "251 entries behind"),
        ({"a": report_followers(B, make_peer("c", silent=4))}, "lost contact"),
        ({"a": report_followers(B)}, "2 replicas instead of 3"),
        ({"a": report_followers(B, C, make_peer("d"))}, "4 replicas instead of 3"),
        ({"a": report_followers(B, C, leader="")}, "APP/orders has no leader"),
        ({"b": report_followers(leader="b")}, "more than one leader (a and b)"),
        ({"c": {"replicas": ()}}, "on c that is not following"),
        ({"c": {"unready": "stream 'APP > log' is not current"}}, "APP > log"),
        ({"a": {"replicas": ()}, "b": {"replicas": ()}, "c": SILENT}, "1 of the members"),
    ],
)
def test_view_reports_streams_that_are_not_fully_replicated(changes, says):
    found = make_view(**changes).incomplete
    assert says in found[0] if says else found == ()


@pytest.mark.parametrize(
    ("third", "answer", "address", "says"),
    [
        (make_peer("n-10-0-0-3-t1"), SILENT, "10.0.0.3", ""),
        (make_peer("ip-10-0-0-3.ec2.internal"), SILENT, "10.0.0.3", ""),
        (make_peer("c", silent=9), SILENT, "c", "whether its task has stopped"),
        (make_peer("c", silent=9), None, "c", ""),
        (make_peer("c"), None, "c", "not one of the service's tasks"),
    ],
)
def test_unresponsive_member_is_located_by_the_ip_in_its_name_or_reported_if_ambiguous(
    third, answer, address, says
):
    """Otherwise, a running task could be mistaken for a non-member.

    ``third`` is the leader's entry for the third server, and ``answer`` is that server's response.
    """
    seen = make_view(a={"peers": (B, third)}, c=answer)
    assert seen.members[2].address == address
    assert says in seen.unknown[0] if says else seen.unknown == ()


BILLING = replace(ORDERS, consumer="billing", wanted=1, peers=(), progress=ConsumerProgress(30, 30))


@pytest.mark.parametrize(
    ("managed", "held", "temporary", "lost"),
    [
        (True, [LOG], False, "stream APP/log"),
        (False, [LOG], False, ""),
        (False, [LOG], True, "stream APP/log"),
        (False, [replace(LOG, in_memory=True)], False, "stream APP/log"),
        (True, [BILLING], False, BILLING.title),
        (False, [BILLING], False, ""),
        (False, [replace(BILLING, in_memory=True)], False, BILLING.title),
        (True, [replace(BILLING, progress=None)], False, ""),
        (True, [LOG, replace(BILLING, stream="log")], False, "stream APP/log"),
    ],
)
def test_sole_copies_lists_the_streams_and_consumers_that_a_restart_would_lose(
    managed, held, temporary, lost
):
    """Files survive only with static membership and a store that isn't ``temporary``. A consumer
    without ``progress`` is ephemeral, so its client recreates it."""
    seen = make_view(managed=managed, a={"replicas": (ORDERS, *held), "temporary": temporary})
    assert seen.reports["10.0.0.1"].sole_copies == ((lost,) if lost else ())


@pytest.mark.parametrize(("full", "named"), [("c", ["10.0.0.3"]), ("bc", [])])
def test_full_server_is_reported_as_out_of_space_unless_most_servers_are_full(full, named):
    # The file store (key False) uses 101 of 100 bytes.
    seen = make_view(**{name: {"room": {False: StorageUsage(100, 101)}} for name in full})
    assert [
        at for at, one in seen.reports.items() if "max_file_store" in one.no_space_reason
    ] == named


@pytest.mark.parametrize(
    ("changes", "says"),
    [
        ({"a": {"version": (2, 8, 4)}}, "2.9.10 or later is required"),
        ({"c": {"cluster": "other"}}, "different NATS clusters"),
        ({name: {"size": 0} for name in "abc"}, "No server is running clustered JetStream"),
    ],
)
def test_old_version_mixed_clusters_or_unclustered_jetstream_is_unsupported(changes, says):
    (limit,) = make_view(**changes).unsupported
    assert says in limit


@pytest.mark.parametrize(
    ("old", "new", "volume", "verdict"),
    [
        ("2.12.4", "2.14.0-alpine", False, "ok"),  # 2.13 was never released
        ("2.14", "2.15", False, "ok"),
        ("2.9", "2.9", False, "ok"),
        ("2.10.27", "2.10.1", False, "ok"),
        ("2.10.27", "2.12.0", False, "warns"),  # skips a minor release
        ("2.12.0", "2.11.9", False, "warns"),  # a downgrade
        ("2.14.6", "2.15.1", False, "refuses"),  # streams can move to 2.15 only from 2.14.7
        ("2.14.6", "2.15.1", True, "warns"),  # no streams move, but a rollback is unsafe
        ("2.9.21", "2.10.0", False, "refuses"),  # 2.10's format needs 2.9.22 or later
        ("2.10.0", "2.9.21", True, "refuses"),
        ("2.8.4", "2.8.4", False, "refuses"),  # older than 2.9.10
        ("2.10.0", "latest", False, "unknown"),
    ],
)
def test_image_version_change_is_accepted_warned_about_or_refused(old, new, volume, verdict):
    container = {"image": f"public.ecr.aws/docker/library/nats:{new}", "mountPoints": [{}] * volume}
    found = KIND.check_container(parse_container(container), Container(image=f"nats:{old}"))
    said = ["refuses" if one.blocks_deployment else "warns" if one.fix else "ok" for one in found]
    assert (said or ["unknown"]) == [verdict]


def apply_data_protection(first_server, **task_fields):
    """Return the first server's report. The others store their files on a volume."""
    on_volume = {"store_dir": "/data/old"}
    cluster_view = make_view(managed=False, a=on_volume | first_server, b=on_volume, c=on_volume)
    tasks = [
        Task("", address, Colour.BLUE, True, volumes=("/data",), **task_fields)
        for address in cluster_view.reports
    ]
    return protect_data(cluster_view, tasks).reports["10.0.0.1"]


@pytest.mark.parametrize(
    ("stream", "directory", "must_stay"),
    [
        pytest.param(LOG, "/data/new", True, id="only-copy"),
        pytest.param(LOG, "/data/old", False, id="same-directory"),
        pytest.param(ORDERS, "/data/new", False, id="replicated"),
        pytest.param(replace(LOG, in_memory=True), "/data/new", False, id="drained-anyway"),
    ],
)
def test_server_with_the_only_copy_must_stay_if_the_next_revision_moves_the_store(
    stream, directory, must_stay
):
    old = Storage({"/data": "volume"}, (), "nats")
    change = StorageChange(old, old._replace(directories=(directory,)))
    assert (
        bool(apply_data_protection({"replicas": (stream,)}, storage_change=change).needed)
        == must_stay
    )


def test_replacement_with_data_outside_its_volume_is_unhealthy_and_is_not_drained():
    """``unproven`` marks a new replacement. Only ``sole_copies`` are drained."""
    misplaced = {"store_dir": "/ephemeral", "temporary": True, "replicas": (LOG,)}
    report = apply_data_protection(misplaced, unproven=True)
    assert "stores its data in /ephemeral" in report.unhealthy_reason
    assert report.sole_copies == ()
    assert apply_data_protection(misplaced).sole_copies
