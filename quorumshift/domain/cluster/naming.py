"""Gives a node the name that its team knows: its service, or the start of its task's id."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Mapping

from quorumshift.domain.arns import arn_suffix

SHORT_ID = 6
"""So many characters of a task's id name it."""


def stable_names(tasks: Mapping[str, str | None], services: Mapping[str, str]) -> dict[str, str]:
    """Return address → name.

    ``tasks``: each node's address → its task. ``services``: each task → its service, if every node
    has its own. That is the name then, and a second task makes it ``zk-1/3f9a2c``. Otherwise the
    name is the start of the task's id. A node without a task has only its address.
    """
    ids = short_ids({task for at, task in tasks.items() if task and task != at})
    service_at = {at: services.get(task or "", "") for at, task in tasks.items()}
    sizes = Counter(service_at.values())

    def name(at: str, task: str | None) -> str:
        if task not in ids:
            return at
        if not (service := service_at[at]):
            return ids[task]
        return service if sizes[service] == 1 else f"{service}/{ids[task]}"

    return {at: name(at, task) for at, task in tasks.items()}


def services_of_absent(members: Collection[str], services: Collection[str]) -> dict[str, str]:
    """Return member → service, where that is clear. A static member is listed by its DNS name
    while it does not answer. ``services``: those of which no task is seen to vote."""
    if len(members) == len(services) == 1:
        return dict(zip(members, services, strict=True))
    by_label = {one.lower(): one for one in services}
    labels = ((one, one.partition(".")[0].lower()) for one in members)
    return {member: by_label[label] for member, label in labels if label in by_label}


def short_ids(tasks: set[str]) -> dict[str, str]:
    """Return task (ARN) → the start of its id, or the whole id if another one starts alike."""
    starts = Counter(arn_suffix(one)[:SHORT_ID] for one in tasks)
    ids = ((one, arn_suffix(one)) for one in tasks)
    return {task: one[:SHORT_ID] if starts[one[:SHORT_ID]] == 1 else one for task, one in ids}


def is_named(task: str | None, text: str) -> bool:
    """Whether ``text`` is the task's id, or as much of it as :func:`stable_names` shows."""
    return len(text) >= SHORT_ID and arn_suffix(task).startswith(text)


def replace_addresses_with_names(text: str, names: Mapping[str, str]) -> str:
    """Return a sentence with names in place of addresses. One with a port, or in a URL, stays."""
    if not (found := sorted((at for at in names if at and at in text), key=len, reverse=True)):
        return text
    pattern = rf"(?<![\w./:-])(?:{'|'.join(map(re.escape, found))})(?![\w-]|[.:]\w)"
    text = re.sub(pattern, lambda address: names[address[0]], text)
    return re.sub(r"(\S+) \(\1\)", r"\1", text)  # a sentence may have given both
