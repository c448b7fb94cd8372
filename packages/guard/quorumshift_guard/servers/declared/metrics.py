"""Reads a node count from Prometheus metrics, for servers that don't report one as JSON."""

import re

from quorumshift.adapters.connection import MOST_BYTES


def is_metrics_page(body: bytes) -> bool:
    """Whether a response is in the Prometheus or OpenMetrics text format."""
    return body.startswith((b"# HELP ", b"# TYPE "))


def read_node_count(body: bytes, metric: str) -> int:
    """Return the value of a metric that has exactly one series. Raises ``ValueError``."""
    # Requiring the newline skips a last line that the size limit has cut short.
    sample = rf"^{re.escape(metric)}(?:\{{.*\}})? (\S+).*\n"
    values = re.findall(sample, body.decode(errors="replace"), re.MULTILINE)
    if not values:
        limit = f" in its first {MOST_BYTES:,} bytes" if len(body) >= MOST_BYTES else ""
        raise ValueError(f"the response has no {metric} metric{limit}")
    count = re.fullmatch(r"(\d+)(\.0+)?", values[0])
    if not count or len(values) > 1:
        raise ValueError(f"the {metric} metric is not a single node count")
    return int(count[1])
