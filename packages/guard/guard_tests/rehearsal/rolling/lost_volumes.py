"""A scenario in which a real etcd cluster with static membership loses all three volumes.

An operator restores it with the commands that ``recover`` prints. A failure ends with a traceback.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from awsstage.cloudmap import private_etc
from awsstage.core.processes import die_with_parent
from awsstage.core.quick import import_moto
from awsstage.core.world import REGION
from quorumshift_rehearsal import ROLLING
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.programs.etcd import BUNDLED, find_etcd
from quorumshift_rehearsal.rolling.shapes import SERVICE_PER_NODE
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import ETCD
from quorumshift_rehearsal.views.live import live_view
from quorumshift_rehearsal.waiting import wait_for
from tests.etcd_releases import find_folder

KEYS = {f"key/{number}": f"value-{number}" for number in range(30)}
SECONDS = 180


def build_task_shell_command(etc, volume, script):
    """The command for a shell that has the volume, and resolves names only by the stage's files in
    ``etc``. If the kernel refuses a mount, it does not start."""
    assert "hosts: files\n" in (etc / "nsswitch.conf").read_text()
    mounts = [sys.executable, "-I", "-S", private_etc.__file__, "3", etc, volume, "/srv", "--"]
    return ["sh", "-c", 'exec "$@" 3>&2', "sh", *mounts, "sh", "-ec", script]


class DailyOptions(Options):
    @property
    def overrides(self):
        return super().overrides | {"raft.snapshot_days": 7, "raft.snapshot_daily": True}


class RecoveryRehearsal(Rehearsal):
    """A rehearsal without load, which writes ``KEYS`` before the guard is installed."""

    def _set_up_server(self):
        self.until(lambda: self.keys() == [{}] * 3, "a cluster")
        for key, value in KEYS.items():
            assert self.etcdctl_at(self._addresses()[0], "put", key, value) == ["OK"]
        self.first_tasks = self.tasks()

    def start_users(self):
        pass

    def until(self, condition, what):
        wait_for(self.world, condition, what, SECONDS)

    def tasks(self):
        return {task for task in self.ecs.tasks() if task.wanted}

    def etcdctl_at(self, address, *words):
        command = [find_etcd().files["etcdctl"], f"--endpoints={address}:2379", *words]
        process = subprocess.run(command, capture_output=True, text=True, env={})
        return None if process.returncode else process.stdout.split()

    def keys(self):
        """Return the keys and values on each node that responds."""
        answers = (
            self.etcdctl_at(address, "get", "--prefix", "key/") for address in self._addresses()
        )
        return [
            dict(zip(words[::2], words[1::2], strict=True))
            for words in answers
            if words is not None
        ]

    def snapshots(self):
        s3 = self.world.client("s3")
        (name,) = (
            bucket["Name"]
            for bucket in s3.list_buckets()["Buckets"]
            if "snapshot" in bucket["Name"]
        )
        files = s3.list_objects_v2(Bucket=name).get("Contents", ())
        return [f"s3://{name}/{file['Key']}" for file in files]

    def invoke(self, function, **event):
        """Run a function as its schedule does, and wait for its end."""
        name = self.configuration.names.function(function)
        answer = self.world.client("lambda").invoke(FunctionName=name, Payload=json.dumps(event))
        assert "FunctionError" not in answer, answer["Payload"].read()

    def volume(self):
        """The folder that the tasks mount."""
        (folder,) = (self.world.directory / "volumes").iterdir()
        return folder

    def shell(self, script, code=0, etcdutl=None):
        """Run a script with the tools on the PATH and no configuration file. Assert its exit code,
        and return stdout."""
        tools = (etcdutl or find_folder(), Path(sys.executable).parent, os.defpath)
        variables = {
            "PATH": os.pathsep.join(map(str, tools)),
            "HOME": str(self.world.directory),
            "AWS_ENDPOINT_URL": self.world.endpoint,
            "AWS_ACCESS_KEY_ID": "rehearsal",
            "AWS_SECRET_ACCESS_KEY": "rehearsal",
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        process = subprocess.run(
            build_task_shell_command(self.ecs.cloud_map.etc, self.volume(), script),
            cwd=self.world.directory,
            env=variables,
            capture_output=True,
            text=True,
        )
        print(f"$ {script}\n{process.stderr}{process.stdout}", flush=True)
        assert process.returncode == code, process.stderr
        return process.stdout

    def command(self, verb, code=0):
        return self.shell(
            f"quorumshift {verb} --guard {self.configuration.names.root} --region {REGION}", code
        )


def lose_volumes(team):
    processes = [task.pid for task in team.tasks()]
    for process in processes:
        os.killpg(process, signal.SIGSTOP)
    for folder in team.volume().iterdir():
        shutil.rmtree(folder)
    for process in processes:
        os.killpg(process, signal.SIGKILL)
    team.until(lambda: team.keys() == [{}] * 3, "an empty cluster")


def extract_step_scripts(printed):
    """Return a shell script for each numbered step in ``recover``'s output that has commands.
    There is no terminal to confirm them in, so they get ``--yes``."""
    printed = re.sub(r"^ {5}quorumshift (unlock|resume) .*", r"\g<0> --yes", printed, flags=re.M)
    steps = re.split(r"^\d+\. ", printed, flags=re.MULTILINE)[1:]
    commands = (re.findall(r"^ {5}(.*)", step, re.MULTILINE) for step in steps)
    return ["\n".join(lines) for lines in commands if lines]


def run_scenario():
    options = DailyOptions(3, 20, 50, 10, None, ETCD.file(), engine=ROLLING, shape=SERVICE_PER_NODE)
    with RecoveryRehearsal(options) as team, live_view(team, sys.stderr):
        team.bring_up()
        team.until(team.snapshots, "the schedule's snapshot")
        team.aws.schedules.hold(team.configuration.names.backup)
        assert "sample-1.sample.internal" in team.shell("cat /etc/hosts")
        (good,) = team.snapshots()
        assert re.search(r"snapshot +the latest is \d+ min old", team.command("status"))
        assert team.tasks() == team.first_tasks

        lose_volumes(team)
        team.invoke("Keep")
        team.invoke("SaveSnapshot", daily=True)
        assert team.snapshots() == [good]
        assert "FAILED" in team.command("status")

        printed = team.command("recover", 4)
        assert good in printed
        fetch, check_tool, stop, *others = extract_step_scripts(printed)
        team.shell(check_tool, 1, etcdutl=BUNDLED)
        for script in (fetch, check_tool, stop):
            team.shell(script)
        assert "sample-1.sample.internal" not in team.shell("cat /etc/hosts")
        team.invoke("Keep")
        for script in others:
            team.shell(script)
        assert team.keys() == [KEYS] * 3

        team.until(team.is_guarded, "a lock for each voter")
        team.invoke("Keep")
        team.invoke("SaveSnapshot", daily=True)
        status = json.loads(team.command("status --output json"))
        assert (status["tolerance"], status["unlock"], status["snapshots"]["failure"]) == (
            1,
            None,
            "",
        )
        assert [snapshot["location"] for snapshot in status["snapshots"]["kept"]] == [good]


if __name__ == "__main__":
    die_with_parent()
    import_moto()
    run_scenario()
