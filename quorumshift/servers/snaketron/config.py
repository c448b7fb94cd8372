"""Declares and validates the configuration keys for SnakeTron.

SnakeTron's nodes register their Raft ids in PostgreSQL: ``[discovery]`` makes the functions read
them there, and ``[database]`` says how to connect.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorumshift.config.keys import FROM_DATABASE, OwnKeys

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import Origin


def _check(configuration: Configuration, origin: Origin) -> None:
    database = configuration.database
    if configuration.discovery.kind != FROM_DATABASE:
        if database.reader_secret:
            origin.refuse(
                "database.reader_secret",
                'is for the functions, which only use a database with discovery.kind = "postgres"',
            )
    elif not database.secret:
        origin.refuse(
            "database.secret",
            'is missing, but discovery.kind is "postgres"; '
            'name the secret that says where the database is, or set discovery.kind = "ecs"',
        )
    elif not database.region:
        origin.refuse(
            "database.region",
            'is missing, but discovery.kind is "postgres"; give the region that the nodes write '
            "into the table's column region",
        )


KEYS = OwnKeys(
    exclusive={
        "discovery.kind": 'only SnakeTron has the table that "postgres" reads',
        "database.reader_secret": "only SnakeTron's functions read a database",
    },
    check=_check,
)
