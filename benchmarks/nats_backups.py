"""Times a backup of NATS to a simulated S3, and its restore after a total loss."""

import asyncio
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any

from awsstage.server import EmbeddedAws
from benchmarks.page import Section, format_caption, format_table
from benchmarks.restore.function import BUCKET, connect_to_s3
from benchmarks.restore.run import run_function
from guard_tests.servers.nats.backups import build_restore_arguments, lose_everything
from guard_tests.servers.nats.cluster import NatsBench, find_nats_binary
from quorumshift_guard.servers.nats.loading import SETTLING_SECONDS
from tests.launcher.tasks import launch_fleet

MEGABYTES = (10, 500)
_MESSAGE_BYTES, _BATCH = 10_000, 100


def measure(command: str) -> Section:
    """Run the benchmark for each size."""
    # A process can start the simulated AWS only once.
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as processes:
        columns = list(processes.map(_run_once, MEGABYTES))
    rows = [(label, *(column[label] for column in columns)) for label in columns[0]]
    head = ("", *(f"{size} MB" for size in MEGABYTES))
    return Section(f"{format_caption(command)}\n\n{format_table(head, rows)}")


def _run_once(megabytes: int) -> dict[str, str]:
    with contextlib.ExitStack() as exits:
        folder = Path(exits.enter_context(tempfile.TemporaryDirectory()))
        bench = exits.enter_context(contextlib.closing(NatsBench(folder, find_nats_binary())))
        bench.fill("orders", 3, consumer={})
        bench.do(lambda js: _publish(js, megabytes * 1_000_000 // _MESSAGE_BYTES))
        count = bench.do(lambda js: js.stream_info("orders")).state.messages
        world = exits.enter_context(launch_fleet(folder, 0)).world
        aws = EmbeddedAws(world, [])
        exits.callback(aws.stop)
        aws.start()
        s3 = connect_to_s3(world.endpoint)
        s3.create_bucket(Bucket=BUCKET)
        saving = run_function("save", world.endpoint, list(bench.voters), "nats")
        (saved,) = s3.list_objects_v2(Bucket=BUCKET)["Contents"]
        with (file := folder / "snapshot.db").open("wb") as output:
            output.writelines(
                s3.get_object(Bucket=BUCKET, Key=saved["Key"])["Body"].iter_chunks(1 << 20)
            )
        lose_everything(bench)
        time.sleep(SETTLING_SECONDS)  # or the duration would include the command's own wait
        began = time.monotonic()
        command = [
            Path(sys.executable).with_name("quorumshift"),
            *build_restore_arguments(bench, file),
        ]
        subprocess.run(command, check=True)
        restoring = time.monotonic() - began
        if [copy.messages.count for copy in bench.copies("orders").values()] != [count] * 3:
            sys.exit("a replica lacks messages")
    return {
        "Snapshot": f"{saved['Size'] / 1e6:,.0f} MB",
        "Save: duration": f"{saving.seconds:.1f} s",
        "Save: the function's peak memory": f"{saving.peak_bytes / 1e6:,.0f} MB",
        "Restore: duration": f"{restoring:.1f} s",
    }


async def _publish(js: Any, count: int) -> None:
    """Publish random messages, which don't compress."""
    for _ in range(count // _BATCH):
        batch = (js.publish("orders", os.urandom(_MESSAGE_BYTES), 60) for _ in range(_BATCH))
        await asyncio.gather(*batch)
