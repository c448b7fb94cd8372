"""Runs the commands of ``docs/blue-green/from-a-repository.md`` with the Go example.

The test runs this module as a program, because a process can hold only one simulated account.
"""

import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from quorumshift.adopt import local_action
from quorumshift.domain.releases import OLDEST_SUPPORTED
from tests.docs.blocks import ROOT, iter_code_blocks
from tests.releases.checkout import check_out
from tests.servers.examples.github import REPOSITORY, GitHub
from tests.servers.examples.programs import HASHICORP
from tests.service_lifecycle.terminal import Terminal

PAGE = "docs/blue-green/from-a-repository.md"
OLDEST_SUPPORTED_COMMIT = "805c5df9"
WAIT_FOR_A_LEADER = """
trap 'kill -9 $(jobs -p) 2>/dev/null || true' EXIT
for n in 1 2 3; do
  until curl -s 127.0.2.$n:$QUORUMSHIFT_RAFT_PORT/raft/status | grep -q '"leader":"'; do
    [ $SECONDS -lt 600 ] && sleep 0.2 || exit 1
  done
done
"""


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_the_page_leads_from_a_repository_to_a_rolled_back_release(tmp_path):
    subprocess.run([sys.executable, "-m", __name__, tmp_path], cwd=ROOT, check=True)


def create_repository(folder):
    """Return a terminal in a repository that has the example's source, and its GitHub."""
    terminal = Terminal(folder)
    terminal.install_quorumshift()
    shutil.copytree(HASHICORP, terminal.project, dirs_exist_ok=True)
    terminal.file.unlink()
    with (terminal.project / "Dockerfile").open("a") as dockerfile:
        dockerfile.write("EXPOSE 11000\n")  # not the package's default
    github = GitHub(terminal, folder / "github")
    terminal.run("git add --all && git commit --quiet --message 'Add the server'")
    (terminal.project / ".env").write_text("PASSWORD=made-up\n")
    return terminal, github


def list_voters(account):
    """Return the revision of each locked task."""
    tasks = [task for task in account.ecs.tasks() if task.pid and task.protected]
    return [task.task_definition["revision"] for task in tasks]


def run_canary(account):
    from quorumshift_rehearsal.deploying.scheduled import ScheduledExecution
    from quorumshift_rehearsal.waiting import wait_for

    names = account.configuration.names
    canary = ScheduledExecution(account.world, names, account.aws.schedules)
    canary.start()
    account.aws.schedules.hold(names.canary)
    wait_for(account.world, canary.ended, "the canary to end", 1200)
    return canary.states()[-1]


def roll_back_with_the_oldest_action(job, folder):
    """Roll back in the job's checkout, with a copy that is older than the stacks and the file."""
    release = check_out(OLDEST_SUPPORTED_COMMIT, folder)
    assert f'version = "{OLDEST_SUPPORTED}"' in (release / "pyproject.toml").read_text()
    (job.action / local_action.MODULES).write_bytes(local_action.zip_modules(release))
    machine = job.outputs["execution-arn"].rpartition(":")[0].replace("execution", "stateMachine")
    job.run_id = "99"
    inputs = {"config": "quorumshift.toml", "task-definition": "previous"}
    assert job.start(machine, **inputs).wait(1200) == 0, job.told


def main(folder):
    from tests.iam.recording import check_permissions
    from tests.servers.examples import new_account
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import
    from tests.service_lifecycle.service import SETTINGS

    blocks = [block.text for block in iter_code_blocks() if block.page == PAGE]
    init, install, push, roll_back, deploy_by_hand, history, start, check, rehearse = blocks
    terminal, github = create_repository(folder)
    output = terminal.run(f"{init.strip()} --email on-call@example.com")
    assert f"deploys the release branch of {REPOSITORY}" in output
    assert re.search(r"about \$\d+ a month", output)[0] in (ROOT / PAGE).read_text()
    shorter_waits = ("deployment.", "raft.", "trial.", "alarms.")
    terminal.edit_configuration({k: v for k, v in SETTINGS.items() if k.startswith(shorter_waits)})

    sample = tomllib.loads((HASHICORP / "quorumshift.toml").read_text())["rehearsal"]
    terminal.edit_configuration({f"rehearsal.{key}": sample[key] for key in ("write", "read")})

    (folder / "check.sh").write_text("\n".join((start, WAIT_FOR_A_LEADER, check)))
    assert " OK, 0 SKIP, 0 FAIL" in terminal.run(f"bash -e {folder / 'check.sh'}")
    assert "outcome Deployed" in terminal.run(rehearse)

    with (
        EmptyAccount(terminal, command=(str(terminal.project / "node"),)) as account,
        check_permissions(account.aws) as recording,
    ):
        output = terminal.run(f"{install} --yes")
        assert "3 of 3 voters are locked" in output
        assert push.splitlines()[-1] in output
        throttled = new_account.throttle_first_calls(account)
        terminal.run(push)
        assert not terminal.run("git ls-files .env")
        assert github.run_push(account.world).outputs["ending"] == "deployed"
        assert list_voters(account) == [2] * 3

        assert run_canary(account) == "Deployed"  # which must not become the release to undo
        terminal.run(roll_back)
        assert github.run_dispatch(account.world).outputs["ending"] == "deployed"
        assert list_voters(account) == [1] * 3

        terminal.run(deploy_by_hand)
        job = github.run_dispatch(account.world)
        assert job.outputs["ending"] == "deployed"
        assert list_voters(account) == [2] * 3
        assert "Retry with the fixed client" in terminal.run(history)

        roll_back_with_the_oldest_action(job, folder)
        assert list_voters(account) == [1] * 3

        new_account.abandon_a_deployment(account, terminal, throttled)
        new_account.recover_a_total_loss(account, terminal)
        new_account.check_that_wrong_policies_fail(recording)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
