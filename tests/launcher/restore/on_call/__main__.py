"""Runs the sweep on the model and counts its results, or prints the transcript of named runs."""

import argparse
import re
import sys
from collections import Counter

from tests.launcher.restore.on_call.faults import Operation, Run
from tests.launcher.restore.on_call.incident import MODELS, Violation, list_runs, play_on_model


def sweep(every, server):
    """Print each kind of violation once, and return how many runs had one."""
    kinds, commands = Counter(), Counter()
    for operation in Operation:
        for size in (3, 5):
            runs = list_runs(operation, size, server)[::every]
            print(f"{operation} with {size} voters: {len(runs)} runs", flush=True)
            for run in runs:
                try:
                    commands[play_on_model(run, server).commands] += 1
                except Violation as violation:
                    headline = str(violation).partition("\n")[0]
                    kind = operation, run.fault, re.sub(r"\d+", "", headline.partition(" ")[2])
                    kinds[kind] += 1
                    if kinds[kind] == 1:
                        print(f"  {headline}", flush=True)
    print(f"{commands.total()} passed, {kinds.total()} failed")
    print("runs by the number of commands after `status`:", dict(sorted(commands.items())))
    return kinds.total()


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("runs", nargs="*", type=Run.parse, metavar="RUN")
parser.add_argument("--every", type=int, default=1, metavar="N", help="play only every Nth run")
parser.add_argument("--server", choices=MODELS, default="etcd")
options = parser.parse_args()
for named in options.runs:
    try:
        print(play_on_model(named, options.server).transcript)
    except Violation as error:
        sys.exit(str(error))
if not options.runs and sweep(options.every, options.server):
    sys.exit(1)
