"""``quorumshift schema``: the JSON Schema of what a verb prints with ``--output json``."""

from __future__ import annotations

import argparse
from typing import Any

from quorumshift.cli.documents import DOCUMENTS, schema
from quorumshift.cli.errors import ExitCode, say
from quorumshift.cli.output import put_out
from quorumshift.domain.text import as_json

PRINTED = 0


def add_to(verb: Any) -> None:
    """Add what the verb does, and its options."""
    from quorumshift.cli.main import REHEARSE

    verb.description = (
        "Print the JSON Schema (2020-12) of what a verb prints with --output json, for scripts and "
        "editors. It asks nothing of AWS."
    )
    verb.epilog = "exit codes: 0 printed; 2 bad usage."
    known = (*DOCUMENTS, REHEARSE)
    verb.add_argument("of", choices=known, metavar="VERB", help=f"one of {', '.join(known)}")
    verb.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Print it; return the exit code."""
    from quorumshift.cli.installation import why_no_rehearsals

    document = DOCUMENTS.get(options.of) or document_of_another(options.of)
    if document is None:
        return say("schema", why_no_rehearsals(), ExitCode.USAGE)
    put_out(as_json(schema(options.of, document)))
    return PRINTED


def document_of_another(verb: str) -> Any:
    """The type of what a verb of another distribution prints, as its parser names it. ``None``: it
    is not installed."""
    from quorumshift.cli.main import parser

    added = vars(parser(verb).parse_args([verb])).get("document")
    return added() if added else None
