"""The CPU time and memory for one observation of a Kafka cluster with many partitions."""

import re
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from benchmarks.page import Section, format_section

SIZES, RUNS, PER_TOPIC = (1_000, 10_000), 7, 10
GOAL_SECONDS, GOAL_MEGABYTES, GOAL_GROWTH = 2.0, 200.0, 15.0
"""Ten times the partitions should take ten times as long, with some room for noise."""


def measure(command: str) -> Section:
    """Measure each size in a new process, so that each has its own peak memory."""
    results = {}
    for size in SIZES:
        child = [sys.executable, "-m", __name__, str(size)]
        seconds, megabytes = map(float, subprocess.check_output(child).split())
        results[size] = seconds, megabytes
    rows = [
        (f"{size:,} partitions", f"{s:.3f} s, {mb:.0f} MB") for size, (s, mb) in results.items()
    ]
    seconds, megabytes = results[SIZES[-1]]
    goals = {
        f"under {GOAL_SECONDS:g} s": seconds < GOAL_SECONDS,
        f"under {GOAL_MEGABYTES:g} MB": megabytes < GOAL_MEGABYTES,
        "linear growth": seconds < GOAL_GROWTH * results[SIZES[0]][0],
    }
    return Section(
        format_section(command, rows), tuple(goal for goal, met in goals.items() if not met)
    )


def _generate_responses(size: int) -> Any:
    """Return the recording of a healthy cluster, with generated topics in place of its own."""
    from copy import copy

    from kafka.protocol import admin
    from kafka.protocol.metadata import MetadataResponse

    from guard_tests.servers.kafka.recordings import decode_response, load_recording

    names = [f"topic-{number}" for number in range(size // PER_TOPIC)]

    def copy_with_each(original: Any, key: str, values: Any) -> list[Any]:
        copies = [copy(original) for _ in values]
        for item, value in zip(copies, values, strict=True):
            setattr(item, key, value)
        return copies

    def generate_topics(topics: Any) -> list[Any]:
        (topic,) = (topic for topic in topics if topic.name == "orders")
        topic.partitions = copy_with_each(topic.partitions[0], "partition_index", range(PER_TOPIC))
        return copy_with_each(topic, "name", names)

    resource = admin.DescribeConfigsRequest.DescribeConfigsResource(
        resource_type=2, configuration_keys=["min.insync.replicas"]
    )
    configs_request = admin.DescribeConfigsRequest(
        resources=copy_with_each(resource, "resource_name", names)
    )
    responses = load_recording("healthy")
    response: Any
    for node_responses in responses.values():
        for request, text in list(node_responses.items()):
            if b"orders" not in (body := bytes.fromhex(text)):
                continue
            if request.startswith("Metadata"):
                response = decode_response(MetadataResponse, body, version=7)
                response.topics = generate_topics(response.topics)
                node_responses[request] = response.encode(version=7).hex()
            elif request.startswith("DescribeLogDirs"):  # its header has one more byte
                response = decode_response(admin.DescribeLogDirsResponse, body[1:], version=3)
                response.results[0].topics = generate_topics(response.results[0].topics)
                node_responses[request] = (body[:1] + response.encode(version=3)).hex()
            else:
                response = decode_response(admin.DescribeConfigsResponse, body, version=2)
                response.results = copy_with_each(response.results[0], "resource_name", names)
                key = f"DescribeConfigs v2 {configs_request.encode(version=2).hex()}"
                node_responses[key] = response.encode(version=2).hex()
    return responses


def _observe(size: int) -> None:
    """Print the median CPU seconds of an observation, and the process's peak megabytes."""
    from guard_tests.servers.kafka.recordings import replay
    from quorumshift.adapters.access import Access
    from quorumshift.domain.cluster.observation import Colour, Task
    from quorumshift_guard.servers.kafka import KIND
    from quorumshift_guard.servers.kafka.client import KafkaClient
    from quorumshift_guard.servers.kafka.config import KafkaOptions
    from quorumshift_guard.servers.kafka.control import KafkaNodes
    from quorumshift_guard.servers.kafka.view import build_view

    tasks = [Task("", f"127.0.0.{node}", Colour.BLUE, ready=True) for node in (1, 2, 3, 4)]
    client = KafkaClient(9092, 9093, KafkaOptions(), Access())
    seconds = []
    with replay(_generate_responses(size)):
        for _ in range(RUNS):
            began = time.process_time()
            nodes = KafkaNodes(client, KIND.full_capabilities)
            cluster = nodes.read_cluster([task.address for task in tasks])
            build_view(cluster, tasks)
            seconds.append(time.process_time() - began)
            if cluster.failures or not cluster.metadata or len(cluster.metadata.partitions) != size:
                raise SystemExit(f"the observation is incomplete: {cluster.failures}")
    (peak,) = re.findall(r"VmHWM:\s+(\d+)", Path("/proc/self/status").read_text(encoding="utf-8"))
    print(statistics.median(seconds), int(peak) / 1024)


if __name__ == "__main__":
    _observe(int(sys.argv[1]))
