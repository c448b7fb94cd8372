"""``python -m benchmarks.grants``: what each function uses of AWS, over real rehearsals.

Writes tests/testdata/used_actions.json, with which the tests compare what each role grants. Run it
after a change of what functions call; it takes about ten minutes, and ``--match etcd`` runs some of
the scenarios alone.
"""

import argparse
import json
import sys
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from benchmarks.page import ROOT
from benchmarks.rehearsals import rehearse
from quorumshift.function_specs import BOOTSTRAP
from quorumshift_rehearsal.used_actions import FILE

RECORD = ROOT / "tests" / "testdata" / "used_actions.json"
RATE = "50"
"""Requests a second: several rehearsals share the machine."""
SNAKETRON = "--service snaketron --players 60"
ETCD = "--service etcd"
SCENARIOS = (
    SNAKETRON,
    f"{SNAKETRON} --start schedule --fault schedule",
    f"{SNAKETRON} --contract migration",
    f"{SNAKETRON} --contract legacy",
    f"{SNAKETRON} --fault bad-image",
    f"{SNAKETRON} --fault slow-green",
    f"{SNAKETRON} --fault slow-learner",
    f"{SNAKETRON} --fault degraded",
    f"{SNAKETRON} --fault lost-task",
    f"{SNAKETRON} --fault kill-blue-leader@before",
    f"{SNAKETRON} --fault kill-blue-follower@promote-2",
    f"{SNAKETRON} --fault kill-green@during",
    f"{SNAKETRON} --fault partition-leader@before",
    f"{SNAKETRON} --fault alarm@handed-over",
    f"{SNAKETRON} --fault stop@promote-3",
    f"{SNAKETRON} --fault stop-without-functions",
    f"{SNAKETRON} --fault deploy-killed@promote-2",
    f"{SNAKETRON} --fault second",
    f"{SNAKETRON} --fault hook-killed@after",
    f"{SNAKETRON} --fault handover-killed",
    ETCD,
    f"{ETCD} --build",
    f"{ETCD} --fault unhealthy-green",
    f"{ETCD} --fault hook-crash",
    f"{ETCD} --fault hook-killed",
    f"{ETCD} --fault move-leader",
    f"{ETCD} --fault lost-reply",
)
"""Options for ``rehearse``. Together they cover every fault, at the point that exercises the most
code, and every Lambda function that a deployment can reach."""

Record = dict[str, dict[str, list[str]]]
"""Scenario → state or hook → IAM actions; functions that called nothing are left out."""


def read_used_actions(path: Path = RECORD) -> Record:
    """Read the saved record, which is empty if the file doesn't exist."""
    return dict(json.loads(path.read_text(encoding="utf-8"))) if path.exists() else {}


def write_used_actions(
    record: Mapping[str, Mapping[str, Sequence[str]]], path: Path = RECORD
) -> None:
    """Save the record in the order of ``SCENARIOS``, dropping scenarios that no longer exist."""
    ordered = {scenario: record[scenario] for scenario in SCENARIOS if scenario in record}
    path.write_text(format_used_actions(ordered), encoding="utf-8")


def format_used_actions(record: Mapping[str, Mapping[str, Sequence[str]]]) -> str:
    """Format the record as JSON, with one line per Lambda function."""
    blocks = []
    for scenario, functions in record.items():
        lines = [
            f"  {json.dumps(state)}: {json.dumps(actions)}" for state, actions in functions.items()
        ]
        blocks.append(f" {json.dumps(scenario)}: {{\n" + ",\n".join(lines) + "\n }")
    return "{\n" + ",\n".join(blocks) + "\n}\n"


def read_rehearsal_actions(logs: Path) -> dict[str, list[str]]:
    """Read the IAM actions that each Lambda function used from a rehearsal's folder.

    The bootstrap's DynamoDB actions are left out, because not every template grants them.
    tests/rehearsal/blue_green/test_bootstrap.py checks that they are used.
    """
    used = json.loads((logs / FILE).read_text(encoding="utf-8"))
    for state in used.keys() & BOOTSTRAP:
        used[state] = [action for action in used[state] if "dynamodb:" not in action]
    return {state: actions for state, actions in used.items() if actions}


def main() -> int:
    """Run the rehearsals, saving the record after each. Return 1 if any produced no result."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.grants", description=__doc__)
    parser.add_argument("--match", default="", help="only scenarios that hold this")
    parser.add_argument("--missing", action="store_true", help="only scenarios without a record")
    parser.add_argument("--jobs", type=int, default=2, help="side by side (default 2)")
    options = parser.parse_args()
    record = read_used_actions()
    failures = 0
    skipped = record if options.missing else {}
    chosen = [name for name in SCENARIOS if options.match in name and name not in skipped]
    with ThreadPoolExecutor(options.jobs) as pool:
        futures = {pool.submit(_rehearse, scenario): scenario for scenario in chosen}
        for number, future in enumerate(as_completed(futures), 1):
            scenario = futures[future]
            try:
                summary, record[scenario] = future.result()
            except RuntimeError as error:
                summary = f"broke: {error}"
                failures += 1
            write_used_actions(record)
            text = f"{number} of {len(chosen)}: {scenario}: {summary}"
            print(text, file=sys.stderr, flush=True)
    return 1 if failures else 0


def _rehearse(scenario: str) -> tuple[str, dict[str, list[str]]]:
    """Run a rehearsal, and return a summary of its outcome and the IAM actions that it used."""
    result = rehearse("--rate", RATE, *scenario.split())
    return f"{result['outcome']}, {result['duration']['seconds']} s", read_rehearsal_actions(
        Path(result["logs"])
    )


if __name__ == "__main__":
    sys.exit(main())
