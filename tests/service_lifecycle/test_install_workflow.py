"""``install`` completes the workflow, whose job can sign in, and refuses a second service with the
same name.

The test runs this module as a program, like ``test_acceptance.py``.
"""

import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from botocore.exceptions import ClientError

from tests.service_lifecycle.terminal import Terminal
from tests.service_lifecycle.test_install import INSTALL

REFUSED = 4


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("engine", ["ecs", "rolling"])
def test_install_connects_the_workflow_and_refuses_another_service(tmp_path, engine):
    command = [sys.executable, "-m", __name__, tmp_path, engine]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


def main(folder, engine):
    from awsstage.iam.web_identity import GITHUB, make_github_token
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    terminal.run("git init --quiet && git remote add origin git@github.com:acme/shop.git")
    init = f"quorumshift init --server etcd --engine {engine} --email on-call@example.com"
    terminal.run(f"{init} && mkdir second && cd second && {init} --name orders")
    with EmptyAccount(terminal) as account:
        client = account.world.client
        client("ecr").create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        client("iam").create_open_id_connect_provider(
            Url=f"https://{GITHUB}", ClientIDList=["sts.amazonaws.com"]
        )
        account.push_image("v1")
        assert "git push origin HEAD:release" in terminal.run(INSTALL)

        workflow = terminal.project / ".github/workflows/deploy-orders.yml"
        steps = yaml.safe_load(workflow.read_text())["jobs"]["deploy"]["steps"]
        inputs = next(step["with"] for step in steps if step.get("id") == "deploy")
        client("stepfunctions").describe_state_machine(stateMachineArn=inputs["state-machine"])

        def sign_in(branch):
            token = make_github_token("acme/shop", f"refs/heads/{branch}")
            client("sts").assume_role_with_web_identity(
                RoleArn=inputs["role-to-assume"], RoleSessionName="job", WebIdentityToken=token
            )

        sign_in("release")
        with pytest.raises(ClientError, match="Not authorized"):
            sign_in("main")

        second = f"{INSTALL} --config second/quorumshift.toml"
        assert "give it a different service.name" in terminal.run(second, REFUSED)
        file = terminal.project / "second" / "quorumshift.toml"
        forced = '[environment]\nforce_changes = ["service.id"]'
        file.write_text(file.read_text().replace("[environment]", forced))
        terminal.run(second)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
