"""Tests that commands don't act on one environment with another environment's file.

``miniature`` is a blue/green service, and ``guard`` is a guard in a fake account. Exit code 4 means
refused.
"""

import re

import pytest

from awsstage.core.world import ACCOUNT, REGION
from awsstage.testing.service import engine
from quorumshift.cli.environments import replace_file_with_name
from quorumshift.cli.main import main
from quorumshift.config import load
from quorumshift.config.effects import select_checked_keys
from quorumshift.config.reading import as_stored
from quorumshift.install.service_stacks import InstalledStack
from quorumshift.updates.aws import AwsRunningService
from tests.install.miniature import miniature

__all__ = ["engine", "miniature"]

INSTALL = "install --yes"
FORCE_RENAME = {"environment.force_changes": ["environment.name"]}


def test_staging_file_cannot_change_a_production_pipeline(miniature):
    miniature.edit({"environment.name": "prod"})
    miniature.run(INSTALL)
    miniature.edit({"environment.name": "staging"})
    mismatch = (
        f"is for the staging environment, but {miniature.name} in account {ACCOUNT}, {REGION}, "
        "is prod"
    )
    delete = f"uninstall --yes --delete-service {miniature.name}"
    for command in (INSTALL, delete, "deploy --image v2 --yes", "rollback --yes", "stop"):
        output = miniature.refuse(command)
        assert mismatch in output
        assert "protection" not in output  # no advice on how to unprotect production
    assert "WARNING" in (output := miniature.run("history"))
    assert mismatch in output


def test_production_file_operates_staging_but_does_not_change_its_stacks(miniature):
    miniature.run(INSTALL)  # as "dev"
    miniature.edit({"environment.name": "prod"})
    assert "is dev" in miniature.refuse(INSTALL)
    assert "is dev" in miniature.refuse(f"uninstall --yes --delete-service {miniature.name}")
    output = miniature.run("stop", 1)
    assert "WARNING" in output
    assert "has no executions yet" in output


@pytest.mark.parametrize(("installed", "written"), [("a1", "b2"), ("a1", ""), ("", "b2")])
def test_another_id_changes_nothing_unless_it_is_forced(miniature, capsys, installed, written):
    miniature.edit({"service.id": installed})
    miniature.run(INSTALL)
    miniature.edit({"service.id": written})
    uninstall = f"uninstall --yes --delete-service {miniature.name}"
    advice = f'set service.id to "{installed}"' if installed else "remove service.id"
    for command in (INSTALL, uninstall, "deploy --image v2 --yes"):
        assert advice in miniature.refuse(command)
    assert "differ in service.id" in miniature.run("history")
    for command in ("rollback --yes", "recover", "stop"):
        line = miniature.refuse(command).partition("run: quorumshift ")[2]
        assert line == f"{command.split()[0]} --name {miniature.name} --region {REGION}"
    main(line.split())
    assert "has no executions yet" in capsys.readouterr().err

    miniature.edit({"environment.force_changes": ["service.id"]})
    miniature.refuse(f"{uninstall} --dry-run", 0)
    miniature.run(INSTALL)
    miniature.edit({"service.id": "c3"})  # the entry has been used up
    assert "first install without" in miniature.refuse(INSTALL)


def test_an_id_is_not_inherited(tmp_path):
    base, own = tmp_path / "base.toml", tmp_path / "own.toml"
    assert main(["init", "--server", "etcd", "--name", "orders", "--config", str(base)]) == 0
    own.write_text('extends = "base.toml"')
    assert (len(load(base).service.id), load(own).service.id) == (16, "")
    own.write_text('extends = "base.toml"\nservice.id = "b2"')
    assert load(own).service.id == "b2"


def remove_environment_name(miniature):
    text = miniature.file.read_text()
    miniature.file.write_text(re.sub(r'name = "(prod|dev)"\n', "", text))


def test_a_base_file_without_a_name_cannot_change_production(miniature):
    miniature.edit({"environment.name": "prod"})
    miniature.run(INSTALL)
    remove_environment_name(miniature)
    for command in (INSTALL, f"uninstall --yes --delete-service {miniature.name}"):
        assert "doesn't set environment.name" in miniature.refuse(command)
    assert "WARNING" in miniature.run("history")

    base = miniature.file.rename(miniature.file.with_name("base.toml"))
    miniature.file.write_text(f'extends = "{base.name}"\n[environment]\nname = "prod"\n')
    assert "WARNING" not in miniature.run(INSTALL)


def test_a_team_that_never_stated_a_name_is_unaffected_until_it_does(miniature):
    remove_environment_name(miniature)
    miniature.run(INSTALL)
    assert "WARNING" not in miniature.run(INSTALL)
    miniature.edit({"environment.name": "prod"})
    miniature.run(INSTALL)
    remove_environment_name(miniature)
    miniature.refuse(INSTALL)


def test_a_partial_installation_is_protected_too(miniature, monkeypatch):
    miniature.edit({"environment.name": "prod"})
    miniature.run(INSTALL)
    # The miniature stacks don't have the custom resource that stores these keys.
    checked_keys = select_checked_keys(as_stored(load(miniature.file)))
    monkeypatch.setattr(InstalledStack, "checked_keys", checked_keys)
    client, stack = miniature.client("cloudformation"), f"{miniature.name}-deployment"
    client.update_termination_protection(StackName=stack, EnableTerminationProtection=False)
    client.delete_stack(StackName=stack)
    client.get_waiter("stack_delete_complete").wait(StackName=stack, WaiterConfig={"Delay": 0.1})
    miniature.edit({"environment.name": "staging"})
    uninstall = f"uninstall --yes --delete-service {miniature.name}"
    assert "is prod" in miniature.refuse(uninstall)
    miniature.edit({"environment.name": "prod"})
    remove_environment_name(miniature)
    assert "doesn't set environment.name" in miniature.refuse(uninstall)


def test_a_rename_needs_force_changes_and_a_leftover_entry_is_reported(miniature, monkeypatch):
    # The new environment tag would update the listeners, which the miniature stacks don't have.
    monkeypatch.setattr(AwsRunningService, "find_listener_refusal", lambda _: "")
    miniature.run(INSTALL)
    miniature.edit({"environment.name": "qa"})
    assert 'add "environment.name" to environment.force_changes' in miniature.refuse(INSTALL)
    miniature.edit(FORCE_RENAME)
    assert "This update renames it to qa" in miniature.run(INSTALL)
    assert 'Remove "environment.name"' in miniature.run("history")

    miniature.edit({"environment.name": "test"})
    assert "first remove" in miniature.refuse(INSTALL)


def test_a_pipeline_is_operated_by_name_from_an_empty_folder(miniature, capsys, monkeypatch):
    miniature.run(INSTALL)
    miniature.start_execution("deploy")
    miniature.file.unlink()
    monkeypatch.chdir(miniature.file.parent)
    for option in ("--name", "--guard"):
        assert main(["history", option, miniature.name, "--region", REGION]) == 0
        assert "release" in capsys.readouterr().out
    assert main(["history", "--name", "other", "--region", REGION]) == 2
    assert "quorumshift list" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("line", "rest"),
    [
        ("stop", ""),
        ("stop --config a.toml --profile prod --region us-west-2", "--profile prod"),
        ("stop --config=a.toml --region=us-west-2 --no-wait", "--no-wait"),
        ("stop --config a.toml -- --config", "-- --config"),
        ("unlock --all --yes", "--all"),
        ("recover --snapshot s3://a/b --overwrite --confirm db", "--snapshot s3://a/b"),
        ("recover --confirm=db --debug", "--debug"),
    ],
)
def test_the_printed_command_keeps_every_option_but_the_file_and_confirmations(line, rest):
    words = replace_file_with_name(line.split(), "db", "eu-west-1")
    assert words == f"{line.split()[0]} --name db --region eu-west-1 {rest}".split()
