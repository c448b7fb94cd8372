"""Loses every task of the NATS starter, and then runs the commands that ``recover`` prints."""

import asyncio
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import nats
import pytest

from awsstage.core.quick import import_moto
from guard_tests.servers.nats.cluster import find_nats_binary
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import ROOT, SAMPLES
from quorumshift_rehearsal.waiting import wait_for

SECONDS = 300


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_following_recover_brings_back_the_messages_and_the_consumers_position():
    """Runs ``run_scenario`` in a subprocess, because a process can have only one simulated AWS."""
    find_nats_binary()
    assert subprocess.run([sys.executable, "-m", __name__], cwd=ROOT, check=False).returncode == 0


def as_client(address, work):
    async def run():
        async with await nats.connect(f"nats://{address}:4222") as connection:
            return await work(connection.jetstream(timeout=30))

    return asyncio.run(run())


async def fetch_and_acknowledge(js):
    (message,) = await (await js.pull_subscribe_bind("worker", "three")).fetch(1, 30)
    await message.ack_sync(30)
    return message.data


async def write(js):
    for data in (b"first", b"second"):
        await js.publish("three.key", data)
    return await fetch_and_acknowledge(js)


def run_scenario():
    sample = SAMPLES["nats"]
    with Rehearsal(Options(3, 20, 50, sample.speed, None, sample.file())) as rehearsal:
        rehearsal.result = "keep the logs"
        rehearsal.bring_up()
        world, instructions = rehearsal.world, rehearsal.how_to_reach()
        rehearsal.load.finish(quorum=True)
        (config,) = re.findall(r"quorumshift status (--config \S+)", instructions)
        path = os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"]))
        variables = os.environ | dict(re.findall(r"(AWS_\w+)=(\S+)", instructions)) | {"PATH": path}

        def type_command(line, **more):
            process = subprocess.run(
                ["bash", "-eo", "pipefail", "-c", line],
                cwd=world.directory,
                env=variables | more,
                capture_output=True,
                text=True,
            )
            print(f"$ {line}\n{process.stdout[-3000:]}{process.stderr[-3000:]}", flush=True)
            return process

        def list_tasks():
            return [task for task in rehearsal.ecs.tasks() if task.last_status == "RUNNING"]

        lost = list_tasks()
        as_client(lost[0].address, lambda js: js.purge_stream("three"))  # the load's messages
        assert as_client(lost[0].address, write) == b"first"
        saving = type_command(f"quorumshift snapshot --save {config}")
        (location,) = re.findall(r"s3://\S+", saving.stdout)
        for task in lost:
            rehearsal.ecs.kill(task.arn)

        def has_new_cluster():
            result = type_command(f"quorumshift recover {config} --output json")
            is_reported = "not the one that the guard was protecting" in result.stdout
            return is_reported and result.returncode == 4 and len(list_tasks()) == 3

        wait_for(world, has_new_cluster, "an empty cluster", SECONDS)
        result = type_command(f"quorumshift recover {config} --snapshot {location} --output json")
        address = list_tasks()[0].address
        for step in json.loads(result.stdout)["byHand"]["steps"]:
            script = "\n".join(step["commands"]).replace(
                "--accept-cluster", "--accept-cluster --yes"
            )
            assert type_command(script, NODE_IP=address).returncode == 0
        assert as_client(address, fetch_and_acknowledge) == b"second"
        assert len(as_client(address, lambda js: js.stream_info("three")).cluster.replicas) == 2


if __name__ == "__main__":
    import_moto()
    run_scenario()
