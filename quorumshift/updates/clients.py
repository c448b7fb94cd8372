"""Checks that an edit doesn't disconnect the service's clients by accident."""

import json
from collections.abc import Iterator

from quorumshift.config.clients import list_clients, list_vpc_wide_ranges
from quorumshift.updates.model import Edit

_KEY = "service.clients"


def check_clients(edit: Edit) -> Iterator[str]:
    """Yield a refusal if the whole VPC can connect today, and the new configuration lists no
    client. That happens when someone only raises ``format``, or upgrades a CDK app."""
    ranges = list_vpc_wide_ranges(edit.old)
    if ranges and not list_clients(edit.new) and _KEY not in edit.forced_keys:
        yield (
            "The whole VPC can connect to the service, and this update would disconnect every "
            f"client that lacks the client security group. List the clients' security groups in "
            f"{_KEY}, or keep the VPC's access with {_KEY} = {json.dumps(ranges)}. If every "
            f"client already has that group, add {_KEY} to environment.force_changes."
        )
