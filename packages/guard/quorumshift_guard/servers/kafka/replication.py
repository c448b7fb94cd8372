"""Tells a leader that its followers can't reach from followers that are behind.

A broker with a wrong inter-broker address can still fetch from the others, so it rejoins as a
follower. Once it leads a partition, Kafka reports its healthy followers as out of sync.
"""

from collections import defaultdict

from quorumshift_guard.servers.kafka.model import NO_LEADER, Metadata


def find_unreachable_leaders(metadata: Metadata) -> frozenset[int]:
    """Return the brokers whose followers have dropped out of every partition that they lead, but
    still replicate with other brokers. With only one follower, either side may be at fault."""
    followers: dict[int, set[int]] = defaultdict(set)
    reachable_leaders = {NO_LEADER}
    in_sync_sets = set()
    for partition in metadata.partitions:
        leader = partition.leader
        followers[leader].update(partition.replicas)
        # `disputed` replicas are in sync according to only one of the two brokers that we asked.
        if {*partition.in_sync, *partition.disputed} != {leader}:
            reachable_leaders.add(leader)
        if leader != NO_LEADER:
            in_sync_sets.add(frozenset(partition.in_sync))

    def is_unreachable(leader: int) -> bool:
        running = (followers[leader] & metadata.brokers) - {leader}
        replicating = {
            node for group in in_sync_sets if len(group - {leader}) > 1 for node in group
        }
        return len(running) > 1 and running <= replicating

    return frozenset(filter(is_unreachable, followers.keys() - reachable_leaders))
