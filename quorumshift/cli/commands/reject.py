"""``quorumshift reject``: rolls back a deployment that waits for an approval."""

from __future__ import annotations

import argparse
from typing import Any

from quorumshift.cli.commands.approve import add_answer_options, answer
from quorumshift.cli.service import explained


def add_to(verb: Any) -> None:
    """Add what the verb does, and its options."""
    verb.description = (
        "Reject the deployment that is under way and waits for an approval. It is rolled back: "
        "users keep the old version, or get it back. To end any other deployment, use "
        "`quorumshift stop`."
    )
    add_answer_options(verb)
    verb.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Reject it; return the exit code."""
    return explained(
        "reject", options, lambda service: answer("reject", service, options, approved=False)
    )
