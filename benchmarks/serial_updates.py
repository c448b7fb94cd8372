"""How much longer a guarded deployment takes if a tool updates one service after the other."""

from benchmarks.page import Section, format_caption, format_table
from guard_tests.crash.world import KINDS, RollingWorld
from tests.crash.faults import read

SERVICES = 5
TASK_SECONDS = 120
MAX_RATIO = 1.2
_PAUSES = (5, 20)
"""Seconds from a stable service to the update of the next one."""


def _simulate_deployment(tool_schedule: str) -> float:
    """Return the simulated minutes until the guard's last "deployed" notification.

    With ``chain@0+N`` as the schedule, services are updated one at a time with N-second pauses.
    With an empty string, they are updated together.
    """
    schedule = read(f"pace@0+{TASK_SECONDS} {tool_schedule}", KINDS)
    world = RollingWorld(schedule, SERVICES, engine="rolling:static,outside")
    world.run()
    deployed_times = (at for at, subject, _ in world.aws.messages if subject.endswith(": deployed"))
    return float(max(deployed_times) - world.began) / 60


def measure(command: str) -> Section:
    """Compare updating five simulated services together with updating them one at a time."""
    together = _simulate_deployment("")
    serial = {
        f"in turn, {pause} s apart": _simulate_deployment(f"chain@0+{pause}") for pause in _PAUSES
    }
    rows = [
        (label, f"{minutes:.1f}", f"{minutes / together:.2f}")
        for label, minutes in {"together": together, **serial}.items()
    ]
    missed = (
        f"{label}: {ratio} times as long" for label, _, ratio in rows if float(ratio) > MAX_RATIO
    )
    text = f"{format_caption(command)}\n\n{format_table(('services', 'minutes', 'ratio'), rows)}"
    return Section(text, tuple(missed))
