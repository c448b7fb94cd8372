"""Declares and validates the configuration keys for SnakeTron.

SnakeTron's nodes register their Raft ids in PostgreSQL: ``[discovery]`` makes the functions read
them there, and ``[database]`` says how to connect.
"""

from typing import TYPE_CHECKING

from quorumshift.config.keys import FROM_DATABASE, ConfigExtension

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource


def _validate_database_settings(configuration: Configuration, source: ConfigSource) -> None:
    """Require the database settings that PostgreSQL discovery needs, and reject ``reader_secret``
    with any other kind of discovery."""
    database = configuration.database
    if configuration.discovery.kind != FROM_DATABASE:
        if database.reader_secret:
            source.refuse(
                "database.reader_secret",
                'requires discovery.kind = "postgres". Otherwise, the Lambda functions do not use '
                "a database",
            )
    elif not database.secret:
        source.refuse(
            "database.secret",
            'is required when discovery.kind is "postgres". Set it to the secret with the '
            'database\'s connection details, or set discovery.kind = "ecs"',
        )
    elif not database.region:
        source.refuse(
            "database.region",
            'is required when discovery.kind is "postgres". Set it to the value that the nodes '
            "write to the region column of the servers table",
        )


KEYS = ConfigExtension(
    # This dialect accepts these keys. Each text is the error for a dialect that doesn't.
    exclusive={
        "discovery.kind": '"postgres" discovery reads SnakeTron\'s servers table',
        "database.reader_secret": "the Lambda functions only read a database for SnakeTron",
    },
    check=_validate_database_settings,
)
