"""Names nodes for display, after their ECS service or the start of their task ID."""

import re
from collections import Counter
from collections.abc import Collection, Mapping

from quorumshift.domain.arns import arn_suffix

SHORT_ID_LENGTH = 6
"""How many characters of a task ID appear in a node's name."""


def build_node_names(
    tasks: Mapping[str, str | None], services: Mapping[str, str]
) -> dict[str, str]:
    """Map each node's address to its display name.

    ``tasks`` maps addresses to task ARNs. If every node has its own service, ``services`` maps task
    ARNs to service names, and a node is called ``zk-1``, or ``zk-1/3f9a2c`` while its service has a
    second task. Otherwise the name is the start of the task ID. A node without a task keeps its
    address.
    """
    # A node whose address is its task's ARN also keeps that address as its name.
    ids = shorten_task_ids({task for address, task in tasks.items() if task and task != address})
    service_at = {address: services.get(task or "", "") for address, task in tasks.items()}
    task_counts = Counter(service_at.values())

    def name(address: str, task: str | None) -> str:
        if task not in ids:
            return address
        if not (service := service_at[address]):
            return ids[task]
        return service if task_counts[service] == 1 else f"{service}/{ids[task]}"

    return {address: name(address, task) for address, task in tasks.items()}


def match_absent_members_to_services(
    members: Collection[str], services: Collection[str]
) -> dict[str, str]:
    """Map unresponsive members to their ECS services, where the match is clear.

    ``services`` are those with no task that is known to vote. An unresponsive static member is
    listed by its DNS name, so the name's first label is compared with the service names.
    """
    # With only one of each, they match whatever their names are.
    if len(members) == len(services) == 1:
        return dict(zip(members, services, strict=True))
    service_by_label = {service.lower(): service for service in services}
    labels = ((member, member.partition(".")[0].lower()) for member in members)
    return {
        member: service_by_label[label] for member, label in labels if label in service_by_label
    }


def shorten_task_ids(tasks: set[str]) -> dict[str, str]:
    """Map each task ARN to the start of its ID, or to the whole ID if the start is ambiguous."""
    prefix_counts = Counter(arn_suffix(task)[:SHORT_ID_LENGTH] for task in tasks)
    ids = ((task, arn_suffix(task)) for task in tasks)
    return {
        task: task_id[:SHORT_ID_LENGTH]
        if prefix_counts[task_id[:SHORT_ID_LENGTH]] == 1
        else task_id
        for task, task_id in ids
    }


def matches_task_id(task: str | None, text: str) -> bool:
    """Whether ``text`` is the task's ID, or a prefix at least as long as the one in node names."""
    return len(text) >= SHORT_ID_LENGTH and arn_suffix(task).startswith(text)


def replace_addresses_with_names(text: str, names: Mapping[str, str]) -> str:
    """Replace the addresses in ``text`` with node names, except in a URL or before a port."""
    addresses = [address for address in names if address and address in text]
    if not addresses:
        return text
    addresses.sort(key=len, reverse=True)  # so that the longest match wins
    pattern = rf"(?<![\w./:-])(?:{'|'.join(map(re.escape, addresses))})(?![\w-]|[.:]\w)"
    text = re.sub(pattern, lambda match: names[match[0]], text)
    return re.sub(r"(\S+) \(\1\)", r"\1", text)  # "zk-1 (zk-1)" becomes "zk-1"
