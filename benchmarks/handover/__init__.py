"""Measures how a handover affects clients, compared with a bare script and with a killed leader.

An *arm* is one of the compared treatments, and a *repetition* is one run of an arm. ``Arm.PRODUCT``
is quorumshift's own handover. A repetition's *stall* is the duration of its slowest write.
"""

import statistics
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from benchmarks import page
from benchmarks.handover.arms import Arm, Repetition, run_repetitions, schedule_repetitions
from benchmarks.handover.stage import Stuck, start_stage
from quorumshift_rehearsal.load import LoadResult
from quorumshift_rehearsal.observer import ObserverResult

WRITES_PER_SECOND = 200
SPEED = 60.0
"""Simulated seconds per real second, except during quorumshift's handovers."""
PACE = 1.0
"""Simulated seconds per real second during quorumshift's handovers."""
MAX_STALL_MS = 150.0
MAX_STALL_RATIO_TO_KILL = 0.1


@dataclass(frozen=True, slots=True)
class Measurements:
    """The results of the whole benchmark.

    ``load``, ``seen``: the totals from the load generator and from the cluster observer.
    ``broke``: why the benchmark ended early, or an empty string if it completed.
    """

    repetitions: tuple[Repetition, ...]
    load: LoadResult
    seen: ObserverResult
    broke: str = ""

    def of(self, arm: Arm) -> list[Repetition]:
        """Return the arm's repetitions that had no problem."""
        return [
            repetition
            for repetition in self.repetitions
            if repetition.arm is arm and not repetition.problem
        ]


def measure(counts: Mapping[Arm, int], pace: float) -> Measurements:
    """Start blue and green tasks, and run the requested repetitions of all arms, interleaved."""
    repetitions: list[Repetition] = []
    abort_reason = ""
    with start_stage(WRITES_PER_SECOND, SPEED) as environment:
        try:
            for repetition in run_repetitions(environment, schedule_repetitions(counts), pace):
                repetitions.append(repetition)  # one at a time, to keep them if Stuck is raised
        except Stuck as error:
            abort_reason = str(error)
            print(f"it ends early: {abort_reason}", file=sys.stderr, flush=True)
        print("reading every acknowledged write back", file=sys.stderr, flush=True)
        return Measurements(
            tuple(repetitions),
            environment.traffic.finish(),
            environment.observer.finish(),
            abort_reason,
        )


def build_report(measured: Measurements, command: str) -> page.Section:
    """Build the summary table, the breakdown of a handover's time, and the missed goals."""
    text = page.format_section(command, build_summary_rows(measured))
    table = page.format_table(
        ("seconds of a handover, mean", "product", "bare script"), build_time_rows(measured)
    )
    return page.Section(
        f"{text}\n{table}{_format_problems(measured)}", tuple(find_missed_goals(measured))
    )


def build_summary_rows(measured: Measurements) -> list[tuple[str, str]]:
    counts = " / ".join(str(len(measured.of(arm))) for arm in Arm)
    load_averages = [repetition.busy for repetition in measured.repetitions]
    return [
        (f"repetitions: {' / '.join(Arm)}", counts),
        *_build_loss_rows(measured),
        *_build_stall_rows(measured),
        *_build_duration_rows(measured),
        (
            "changes of the Raft cluster in the same order in both",
            _describe_matching_orders(measured),
        ),
        ("load average of the machine", page.format_spread(load_averages)),
    ]


def _build_loss_rows(measured: Measurements) -> list[tuple[str, str]]:
    """Build the rows for failed requests, lost writes and time without a quorum."""
    load = measured.load
    windows = [repetition.window for repetition in measured.of(Arm.PRODUCT)]
    failed, total = sum(w.failed for w in windows), sum(w.total for w in windows)
    return [
        ("requests failed, in handovers", f"{failed} of {total:,}"),
        ("requests failed, whole run", f"{load.failed} of {load.total:,}"),
        ("acknowledged writes lost, whole run", f"{load.lost} of {load.acknowledged:,}"),
        (
            f"seconds in which too few voters answered: {' / '.join(Arm)}",
            " / ".join(f"{_sum_seconds_without_quorum(measured, arm):g}" for arm in Arm),
        ),
    ]


def _build_stall_rows(measured: Measurements) -> list[tuple[str, str]]:
    ratios = ", ".join(_format_ratio(*pair) for pair in _compare_stalls(measured))
    return [
        *(
            (
                f"longest stall of a write in a repetition, {arm}, ms",
                page.format_spread(_list_stalls_ms(measured.of(arm))),
            )
            for arm in Arm
        ),
        ("stalls, handover ÷ leader killed: longest ÷ longest, median ÷ median", ratios),
    ]


def _build_duration_rows(measured: Measurements) -> list[tuple[str, str]]:
    return [
        *(
            (f"duration, {arm}, s", page.format_spread(_list_durations(measured.of(arm)), 2))
            for arm in _HANDOVER_ARMS
        ),
        ("duration, handover ÷ bare script, medians", _format_ratio(*_compare_durations(measured))),
    ]


def build_time_rows(measured: Measurements) -> list[tuple[str, str, str]]:
    """Break down a handover's mean duration: by step for quorumshift and the bare script, then by
    state machine state for quorumshift. States under 0.05 seconds are left out."""
    product, bare = (measured.of(arm) for arm in _HANDOVER_ARMS)
    product_steps = _average_by_key([repetition.spent for repetition in product])
    bare_steps = _average_by_key([repetition.spent for repetition in bare])
    states = _average_by_key([repetition.states for repetition in product])
    by_step = [
        (
            f"until done: {name}",
            f"{seconds:.2f}",
            f"{bare_steps[name]:.2f}" if name in bare_steps else "",
        )
        for name, seconds in _sort_largest_first(product_steps)
    ]
    # State names are capitalized. The only other key is "between", for the time between states.
    by_state = [
        (f"in state {name}" if name[0].isupper() else f"{name} states", f"{seconds:.2f}", "")
        for name, seconds in _sort_largest_first(states)
        if seconds >= 0.05
    ]
    return [*by_step, *by_state]


def find_missed_goals(measured: Measurements) -> list[str]:
    """Return a message for each missed goal. A goal that wasn't measured counts as missed."""
    load = measured.load
    stall, kill_stall = _compare_stalls(measured)[0]
    bare_stall = max(_list_stalls_ms(measured.of(Arm.BARE)), default=0.0)
    with_problems = [repetition for repetition in measured.repetitions if repetition.problem]
    goals = (
        (not measured.broke, f"it ended early: {measured.broke}"),
        (not with_problems, f"{len(with_problems)} repetitions had a problem"),
        (load.failed == 0, f"{load.failed} requests failed"),
        (load.lost == 0, f"{load.lost} acknowledged writes were lost"),
        (
            _sum_seconds_without_quorum(measured, Arm.PRODUCT) == 0,
            "the quorum was lost in a handover",
        ),
        (
            stall <= bare_stall,
            f"the longest stall is {_format_ratio(stall, bare_stall)} of the bare script's "
            "(goal 1)",
        ),
        (stall <= MAX_STALL_MS, f"a write stalled {stall:.0f} ms (goal {MAX_STALL_MS:.0f})"),
        (
            0 < stall <= kill_stall * MAX_STALL_RATIO_TO_KILL,
            f"the longest stall is {_format_ratio(stall, kill_stall)} of a killed leader's "
            f"(goal {MAX_STALL_RATIO_TO_KILL})",
        ),
    )
    return [text for reached, text in goals if not reached]


_HANDOVER_ARMS = (Arm.PRODUCT, Arm.BARE)


def _sum_seconds_without_quorum(measured: Measurements, arm: Arm) -> float:
    return round(sum(repetition.without_quorum for repetition in measured.of(arm)), 1)


def _list_stalls_ms(repetitions: Iterable[Repetition]) -> list[float]:
    return [repetition.window.longest_write_ms for repetition in repetitions]


def _list_durations(repetitions: Iterable[Repetition]) -> list[float]:
    return [repetition.seconds for repetition in repetitions]


def _compare_stalls(measured: Measurements) -> tuple[tuple[float, float], tuple[float, float]]:
    """Return the longest stalls and the median stalls, each as (handover, killed leader) in ms."""
    handovers = _list_stalls_ms(measured.of(Arm.PRODUCT))
    kills = _list_stalls_ms(measured.of(Arm.KILL))
    longest = max(handovers, default=0.0), max(kills, default=0.0)
    return longest, (_median(handovers), _median(kills))


def _compare_durations(measured: Measurements) -> tuple[float, float]:
    """Return the median seconds of quorumshift's handovers and of the bare script's."""
    product, bare = (_list_durations(measured.of(arm)) for arm in _HANDOVER_ARMS)
    return _median(product), _median(bare)


def _median(values: Sequence[float]) -> float:
    return statistics.median(values) if values else 0.0


def _format_ratio(numerator: float, denominator: float) -> str:
    return f"{numerator / denominator:.3f}" if denominator else "–"


def _describe_matching_orders(measured: Measurements) -> str:
    """Report how many handovers made their Raft changes in an order that the bare script used."""
    product, bare = (measured.of(arm) for arm in _HANDOVER_ARMS)
    orders = {repetition.changes for repetition in bare}
    same = sum(repetition.changes in orders for repetition in product)
    return f"{same} of {len(product)}"


def _average_by_key(parts: Sequence[Mapping[str, float]]) -> dict[str, float]:
    """Average each key's value over all the mappings. A missing key counts as 0."""
    names = {name for part in parts for name in part}
    return {name: sum(part.get(name, 0.0) for part in parts) / len(parts) for name in names}


def _sort_largest_first(values: Mapping[str, float]) -> list[tuple[str, float]]:
    return sorted(values.items(), key=lambda entry: -entry[1])


def _format_problems(measured: Measurements) -> str:
    problems = [
        f"- {repetition.arm} to {repetition.goal}: {repetition.problem}\n"
        for repetition in measured.repetitions
        if repetition.problem
    ]
    early_end = [f"- it ended early: {measured.broke}\n"] if measured.broke else []
    return (
        "\nWhat went otherwise:\n\n" + "".join(problems + early_end)
        if problems or early_end
        else ""
    )
