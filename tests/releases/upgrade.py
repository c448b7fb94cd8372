"""Rehearses a blue/green upgrade under load, and exits with a traceback if it fails.

The arguments are the earlier release's checkout and a working folder. This runs as a separate
process, because a rehearsal has its own embedded AWS.
"""

import json
import os
import subprocess
import sys
import tomllib
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from awsstage.cloudformation.provision import provision
from awsstage.core.world import REGION
from awsstage.ecr.images import push_program
from guard_tests.rehearsal.servers.stock import LONGEST_SECONDS
from quorumshift.cli.errors import ExitCode
from quorumshift.domain.releases import VERSION, is_too_old
from quorumshift_rehearsal import run
from quorumshift_rehearsal.deploying.execution import Execution
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.programs.choice import Program
from quorumshift_rehearsal.programs.images import prepare_etcd_environment
from quorumshift_rehearsal.samples import ETCD
from quorumshift_rehearsal.service.node import LAST_SECONDS_VARIABLE
from quorumshift_rehearsal.waiting import wait_for
from tests.rehearsal.quick_config import write_quick_config

SPEED = 6.0
"""The stack update runs in real time, and must end within the 15 simulated minutes for which the
handover waits for its approval."""
FIRST_RELEASE = "0.1.0"
_RENAMED_VARIABLES = {name: name for name in ("TASK_ADDRESS", "TASK_DIRECTORY", "INSTANCES")} | {
    "CLUSTER_SIZE": "FOUNDERS"
}
"""Maps the simulator's environment variables in format 1 to their current names."""


def read_release_version(checkout: Path) -> str:
    return tomllib.loads((checkout / "pyproject.toml").read_text())["project"]["version"]


class Upgrade(run.Rehearsal):
    """A rehearsal that starts with the stacks and configuration of the release in ``checkout``."""

    def __init__(self, checkout: Path, folder: Path) -> None:
        old_sample = replace(
            ETCD, configuration=checkout / "examples" / "etcd" / "quorumshift.toml"
        )
        file, self._is_format_1 = (
            write_quick_config(old_sample, folder),
            not (checkout / "packages").exists(),
        )
        if self._is_format_1:  # format 1 has no such alarm
            file.write_text(file.read_text().replace("failed_percent = 100\n", ""))
        super().__init__(Options(3, 20, 50, SPEED, None, file))
        self._checkout, self._folder, self._version = (
            checkout,
            folder,
            read_release_version(checkout),
        )
        # 0.1.0 has no bootstrap, so its sample gets its peers from the simulator.
        self.ecs.stage_variables |= self._version == FIRST_RELEASE

    def _push(self, world, repository, tag, version, behaviour, contract, last_seconds) -> str:
        """Push an image of that release's sample: an upgrade does not change the user's program."""
        packages = [self._checkout, *self._checkout.glob("packages/*")]
        path = f"PYTHONPATH={os.pathsep.join(map(str, packages))}"
        variables = {
            "QUORUMSHIFT_IMAGE_VERSION": version,
            "QUORUMSHIFT_IMAGE_BEHAVIOUR": behaviour,
            "QUORUMSHIFT_IMAGE_CONTRACT": contract,
            LAST_SECONDS_VARIABLE: str(last_seconds),
            **prepare_etcd_environment(world.directory),
        }
        module = f"quorumshift{'.' if self._is_format_1 else '_'}rehearsal.service"
        renamed = " ".join(
            f'QUORUMSHIFT_{old}="$AWSSTAGE_{new}"' for old, new in _RENAMED_VARIABLES.items()
        )
        script = f'{renamed if self._is_format_1 else ""} exec "$@"'
        command = ["/usr/bin/env", path, "sh", "-c", script, "sh", sys.executable, "-m", module]
        return push_program(world, repository, tag, command, variables)

    def bring_up(self) -> None:
        old = self._old_assembly()

        def provision_old(world, _):
            self.aws.lambdas.names_source = True  # its functions' roles have a source condition
            outputs = provision(world, old)
            self.aws.lambdas.names_source = False
            return outputs

        push = self._push if self._version == FIRST_RELEASE else Program.push  # later, a stock etcd
        with (
            mock.patch.object(run, "provision", provision_old),
            mock.patch.object(Program, "push", push),
        ):
            super().bring_up()

    def _old_assembly(self) -> Path:
        libraries, output = self._folder / "libraries", self._folder / "old.out"
        (libraries / "python").mkdir(parents=True)
        (libraries / "python" / "README").write_text("The functions use the test's own.\n")
        old_reference = next((self._checkout / "docs").rglob("configuration.md")).read_text()
        overrides = {
            key: value
            for key, value in self.overrides.items()
            if f"`{key.rpartition('.')[2]}`" in old_reference
        }
        arguments = ("--config", self.options.configuration, "--overrides", json.dumps(overrides))
        subprocess.run(
            [
                sys.executable,
                "-m",
                "infra",
                *arguments,
                "--libraries",
                libraries,
                "--output",
                output,
            ],
            cwd=self._checkout,
            env={**os.environ, "CDK_VALIDATION": "false"},
            check=True,
        )
        return output

    def command(self, *words: str):
        """Run a command with the current CLI, which must succeed, and return its parsed JSON."""
        self.world.events.say("stage", f"quorumshift {' '.join(words)}")
        file = self.options.write_effective_config(self.world.directory)
        aws = {
            **dict.fromkeys(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), "rehearsal"),
            **dict.fromkeys(("AWS_REGION", "AWS_DEFAULT_REGION"), REGION),
            "AWS_ENDPOINT_URL": self.world.endpoint,
        }
        argv = [sys.executable, "-m", "quorumshift.cli.main", *words]
        argv += ["--config", file, "--output", "json"]
        process = subprocess.run(
            argv, env={**os.environ, **aws}, stdout=subprocess.PIPE, check=True
        )
        return json.loads(process.stdout)

    def expect_refusal(self, *words: str) -> None:
        with pytest.raises(subprocess.CalledProcessError) as failure:
            self.command(*words)
        assert failure.value.returncode == ExitCode.REFUSED

    def release(self) -> str | None:
        """Return the version that the deployed Lambda functions report."""
        name = self.configuration.names.function("Observe")
        response = json.load(self.world.client("lambda").invoke(FunctionName=name)["Payload"])
        assert "cluster" in response, response
        return response.get("release", {}).get("version")

    def serving(self) -> set[str]:
        """Return the names of the target groups that receive traffic."""
        elb = self.world.client("elbv2")
        (balancer,) = elb.describe_load_balancers()["LoadBalancers"]
        listeners = elb.describe_listeners(LoadBalancerArn=balancer["LoadBalancerArn"])
        actions = (
            action for listener in listeners["Listeners"] for action in listener["DefaultActions"]
        )
        groups = (group for action in actions for group in action["ForwardConfig"]["TargetGroups"])
        return {group["TargetGroupArn"].split("/")[1] for group in groups if group["Weight"]}

    def update(self) -> None:
        """Update the stacks to the current release, and check that no traffic moves."""
        serving = self.serving()
        if not self._is_format_1:  # ECS rejects the task set requests of format 1's functions
            assert self.release() == (None if self._version == FIRST_RELEASE else self._version)
        outputs = provision(self.world, self._assembly({}))
        assert outputs["DeploymentVersion"] == VERSION
        assert (self.release(), self.serving()) == (VERSION, serving)

    def upgrade_between_deployments(self) -> None:
        """Deploy as the console does, because the current CLI refuses these stacks. Those of format
        1 can't be updated while green serves (see the changelog)."""
        if self._is_format_1:
            self.update()
        execution = Execution(self.world, self.configuration.names, self._request)
        execution.start()
        wait_for(self.world, execution.ended, "the deployment", LONGEST_SECONDS)
        assert self.serving() == {"sample-green"}
        if not self._is_format_1:
            self.expect_refusal("rollback", "--yes")
            self.update()

    def upgrade_during_a_deployment(self) -> None:
        approval_options = ("--approval-at", "before-handover", "--wait-until", "handover-approval")
        self.command("deploy", "--yes", "--image", self._request["image"], *approval_options)
        assert self.serving() == {"sample-green"}
        self.update()
        self.command("approve")

    def rehearse(self) -> None:
        """Upgrade while green serves, then deploy and roll back."""
        self.bring_up()
        if is_too_old(self._version):
            self.upgrade_between_deployments()
        else:
            self.upgrade_during_a_deployment()

        results = [self.command(*words) for words in (["watch"], ["deploy", "--yes"])]
        results.append(self.command("rollback", "--yes"))
        outcomes = [
            (result["ending"], result["revision"]["to"].rpartition("/")[2]) for result in results
        ]
        assert outcomes == [("deployed", f"sample:{number}") for number in (2, 2, 1)], outcomes
        assert self.command("verify")["decision"] == "proceed"

        load, observed = self.load.finish(quorum=True), self.observer.finish()
        writes = run.Writes.of(load, measured=True)
        print(f"{load.total} requests, {load.failed} failed; {writes}")
        assert min(load.total, writes.acknowledged) > 0
        assert (load.failed, writes.lost, observed.quorum_lost_seconds) == (0, 0, 0)
        assert load.version_served == "1"


if __name__ == "__main__":
    without_overrides = mock.patch.object(
        Program, "overrides", return_value={}
    )  # 0.1.0 lacks their keys
    is_first = read_release_version(Path(sys.argv[1])) == FIRST_RELEASE
    with (
        without_overrides if is_first else nullcontext(),
        Upgrade(*map(Path, sys.argv[1:])) as upgrade,
    ):
        upgrade.world.events.listen(lambda event: print(event.text, file=sys.stderr, flush=True))
        upgrade.rehearse()
