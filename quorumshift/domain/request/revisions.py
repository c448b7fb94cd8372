"""Whether a revision's nodes would take their votes without waiting for the handover."""

from __future__ import annotations

from collections.abc import Mapping

from quorumshift.domain.text import and_list


def lacking(needed: Mapping[str, str], variables: Mapping[str, str]) -> list[str]:
    """The names of the ``needed`` variables that a container lacks, or has with another value."""
    return [name for name, value in needed.items() if variables.get(name) != value]


def why_self_promoting(
    revision: str, needed: Mapping[str, str], variables: Mapping[str, str]
) -> str:
    """Return the refusal if the nodes would promote themselves, else empty. It quotes none of the
    container's ``variables``."""
    marks = [f"{name}={needed[name]}" for name in lacking(needed, variables)]
    if not marks:
        return ""
    return (
        f"{revision} lacks {and_list(marks)}, so new nodes would vote before anybody has tried "
        "them, and a rollback would end voters. Register a revision with that in its plain "
        "environment, and deploy it: `quorumshift deploy --task-definition REVISION`"
    )
