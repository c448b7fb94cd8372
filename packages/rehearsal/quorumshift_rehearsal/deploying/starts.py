"""The values of ``rehearse --start``."""

from enum import StrEnum


class Start(StrEnum):
    """What starts the deployment: the rehearsal, acting as an operator (``COMMAND``), or the
    service's schedule (``SCHEDULE``)."""

    COMMAND = "command"
    SCHEDULE = "schedule"
