"""How often a deployment calls AWS, and how soon it notices a change.

All rehearsals run side by side, at AWS's own pace, with the default ``poll_seconds``.
"""

from __future__ import annotations

import math
import multiprocessing
import re
import tempfile
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from awsstage.core.world import Event
from benchmarks import page
from quorumshift.names import HOOKS, WAKE
from quorumshift.states import HANDOVER, POLL_DEPLOYMENT, tasks
from quorumshift_rehearsal import ENGINES
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import ETCD

LONGEST_SECONDS = 0.5
_NEWS = re.compile(r" was answered Succeeded$| (SUCCEEDED|Succeeded|SUCCESSFUL)$")
"""How the embedded engines report a passed hook, and the end."""
_CALLERS = {
    "the poll": (POLL_DEPLOYMENT,),
    "the hooks": HOOKS,
    "the handover": tasks(HANDOVER),
    "waking": (WAKE,),
}


@dataclass(frozen=True, slots=True)
class Counted:
    """One rehearsal."""

    outcome: str
    calls: int
    """Of all functions."""
    by: dict[str, int]
    """Of those in ``_CALLERS``."""
    delays: list[float]
    """See :func:`delays`."""


def measure(command: str) -> page.Section:
    """Takes twenty minutes, and little of the processors."""
    with ProcessPoolExecutor(len(ENGINES), multiprocessing.get_context("spawn")) as pool:
        ours = list(pool.map(_ours, ENGINES))
    late = [sorted(one.delays)[math.ceil(0.95 * len(one.delays)) - 1] for one in ours]
    rows = [
        ("outcome", *(one.outcome for one in ours)),
        ("calls of AWS", *(f"{one.calls:,}" for one in ours)),
        *((f"of them by {who}", *(str(one.by[who]) for one in ours)) for who in _CALLERS),
        ("answers of hooks, and the end", *(str(len(one.delays)) for one in ours)),
        ("until the next look is over, s", *(page.spread(one.delays, 2) for one in ours)),
        ("the same, 95th percentile, s", *(f"{one:.2f}" for one in late)),
    ]
    missed = [f"news was noticed after {one:.2f} s" for one in late if one > LONGEST_SECONDS]
    head = ("measured (three values: minimum / median / maximum)", *ENGINES)
    text = f"{page.measured_by(command)}\n\n{page.table(head, rows)}"
    return page.Section(text, tuple(missed))


def delays(events: Sequence[Event]) -> list[float]:
    """Seconds from each passed hook, and from the end, until a poll that began later is over. The
    last poll has seen the end, whenever it began."""
    polls = [one.at for one in events if one.data.get("state") == POLL_DEPLOYMENT]
    looks = list(zip(polls[::2], polls[1::2], strict=True))
    began = next(one.at for one in events if one.data.get("machine", "").endswith("-deploy"))
    told = (one for one in events if one.kind in ("hook", "deployment") and one.at > began)
    news = [one.at for one in told if _NEWS.search(one.text)]
    return [next((left for at, left in looks if at >= one), polls[-1]) - one for one in news]


def _by_default(configuration: Path, copy: Path) -> Path:
    copy.write_text(re.sub(r"(?m)^poll_seconds = .*\n", "", configuration.read_text()))
    return copy


def _ours(engine: str) -> Counted:
    with tempfile.TemporaryDirectory() as folder:
        described = _by_default(ETCD.configuration, Path(folder) / "quorumshift.toml")
        options = Options(3, 2, 50, speed=1, fault=None, configuration=described, engine=engine)
        with Rehearsal(options) as rehearsal:
            result = rehearsal.run()
    made = Counter(call.caller for call in rehearsal.aws.calls.all())
    function = rehearsal.configuration.names.function
    by = {who: sum(made[function(one)] for one in names) for who, names in _CALLERS.items()}
    return Counted(result.outcome, result.api_calls, by, delays(rehearsal.world.events.all()))
