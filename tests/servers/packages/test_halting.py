"""Tests a command that makes the state machine panic or exit, and both ways out."""

from collections.abc import Sequence

import pytest

from tests.servers.packages.cluster import Cluster, Trait, parse_snapshot

pytestmark = pytest.mark.slow
either_failure = pytest.mark.parametrize("how", ["panic", "exit"])


def halt(cluster: Cluster, how: str, halting: Sequence[str] = ()) -> int:
    """Send the command through a follower, and return the index at which the nodes halt."""
    _, (follower, _) = cluster.split_roles()
    assert cluster.call(follower, "POST", f"/poison/{how}")[0] != 200
    first, *others = cluster.wait_for_field("halted", halting or cluster.voters)
    assert all(other["index"] == first["index"] for other in others)
    cluster.find_leader()
    return first["index"]


def skip(cluster: Cluster, address: str, index: int, **options: bool) -> int:
    (member,) = cluster.wait_for_field("id", [address])
    return cluster.recover(address, "/restart-alone", raftId=member, skip=index, **options)


@pytest.mark.seam("raft-package")
def test_panicking_command_stops_the_applying_and_keeps_the_data(cluster: Cluster) -> None:
    index = halt(cluster, "panic")
    for address in cluster.voters:
        cluster.wait_for_field("members", [address])
        status = cluster.check_status(address)
        assert not status.get("alarms")
        assert "confidential" not in str(status)
        assert cluster.call(address, "GET", "/health")[0] == 200
        snapshot, applied = cluster.download_snapshot(address)
        assert (parse_snapshot(snapshot), applied) == ({"order": "paid"}, index - 1)
    for method, path in (("GET", "/kv/order"), ("POST", "/add/counter")):
        code, body = cluster.call(cluster.find_leader(), method, path)
        assert (code, "confidential" in str(body)) == (503, False)


@either_failure
def test_deploying_a_fix_applies_the_command_once(cluster: Cluster, how: str) -> None:
    halt(cluster, how)
    for address in cluster.voters:  # the deployment's backup must not drop the rest of the log
        cluster.download_snapshot(address)
    green = cluster.boot_spares()
    cluster.set_trait(Trait.FIXED, green)

    cluster.hand_over(cluster.voters, green)

    assert cluster.read_all(green[0]) == {"order": "paid", "poison": "1"}
    cluster.assert_same_data(green)
    assert not any("halted" in cluster.status(address) for address in green)


def test_release_without_the_fix_halts_too_and_is_rolled_back(cluster: Cluster) -> None:
    index = halt(cluster, "panic")
    blue, green = cluster.voters, cluster.boot_spares()
    cluster.hand_over(blue, green)
    assert cluster.wait_for_field("halted", green) == [{"index": index}] * 3
    cluster.hand_over(green, blue)
    assert parse_snapshot(cluster.download_snapshot(blue[0])[0]) == {"order": "paid"}


@either_failure
def test_skipping_the_command_keeps_every_acknowledged_write(cluster: Cluster, how: str) -> None:
    index = halt(cluster, how)
    leader, followers = cluster.split_roles()
    assert skip(cluster, leader, index + 1) == 409

    cluster.wait_for("the skip", lambda: skip(cluster, leader, index) == 202)

    assert cluster.read_all(leader) == {"order": "paid"}
    cluster.admit_all(followers, leader)
    cluster.crash_and_wait(*cluster.voters)
    cluster.put("order", "shipped", followers[0])
    assert cluster.read_all(followers[1]) == {"order": "shipped"}
    cluster.assert_same_data(cluster.voters)


def test_halt_survives_a_crash_of_every_server(cluster: Cluster) -> None:
    index = halt(cluster, "panic")
    cluster.crash_and_wait(*cluster.voters)
    halts = cluster.wait_for_field("halted", cluster.voters)
    assert [one["index"] for one in halts] == [index] * 3
    snapshot, _ = cluster.download_snapshot(cluster.find_leader())
    assert parse_snapshot(snapshot) == {"order": "paid"}


def test_voter_that_applied_the_command_takes_over_and_forbids_skipping_it(
    cluster: Cluster,
) -> None:
    leader, (other, fixed) = cluster.split_roles()
    cluster.set_trait(Trait.FIXED, [fixed])
    index = halt(cluster, "panic", halting=(leader, other))

    cluster.find_leader([fixed])
    cluster.put("order", "shipped", fixed)
    assert cluster.read_all(fixed) == {"order": "shipped", "poison": "1"}
    assert skip(cluster, leader, index) == 409
    assert skip(cluster, fixed, index) == 409


def test_acknowledged_command_that_fails_only_in_a_replay_is_not_skipped(cluster: Cluster) -> None:
    cluster.set_trait(Trait.FIXED, cluster.voters)
    cluster.wait_for(
        "the command",
        lambda: cluster.call(cluster.find_leader(), "POST", "/poison/panic")[0] == 200,
    )
    cluster.assert_same_data(cluster.voters)
    cluster.set_trait(Trait.FIXED, cluster.voters, on=False)
    cluster.crash_and_wait(*cluster.voters)
    halted, *_ = cluster.wait_for_field("halted", cluster.voters)
    cluster.wait_for_field("leader", cluster.voters)

    assert skip(cluster, cluster.find_leader(), halted["index"]) == 409

    green = cluster.boot_spares()
    cluster.set_trait(Trait.FIXED, green)
    cluster.hand_over(cluster.voters, green)
    assert cluster.read_all(green[0]) == {"order": "paid", "poison": "1"}


def test_command_that_a_rolled_back_release_acknowledged_is_skipped_only_on_request(
    cluster: Cluster,
) -> None:
    old, (new,) = cluster.voters, cluster.boot_spares(1)
    cluster.set_trait(Trait.FIXED, [new])
    cluster.admit_all([new], cluster.find_leader())
    new_id, old_id = cluster.wait_for_field("id", [new, old[0]])
    cluster.change((*old, new), "POST", "/raft/leader", id=new_id)
    cluster.find_leader([new])
    cluster.wait_for("the command", lambda: cluster.call(new, "POST", "/poison/panic")[0] == 200)
    index = cluster.wait_for_field("halted", old)[0]["index"]
    cluster.wait_for_field("leader", old)
    cluster.change((*old, new), "POST", "/raft/leader", id=old_id)
    cluster.change(old, "DELETE", f"/raft/members/{new_id}")
    cluster.crash(new)
    cluster.crash_and_wait(*old)  # what they know must survive this
    leader = cluster.find_leader(old)

    assert cluster.wait_for_field("halted", old) == [{"index": index}] * 3
    assert skip(cluster, leader, index) == 409
    cluster.wait_for("the skip", lambda: skip(cluster, leader, index, acceptDataLoss=True) == 202)
    assert cluster.read_all(leader) == {"order": "paid"}
