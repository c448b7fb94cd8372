"""Tests that a guard is tied to its ECS cluster and services, and that commands use its installed
configuration.

``account.draft`` writes a configuration file with ``init``, and ``account.guard`` makes that file's
guard appear installed. Exit code 2 means invalid usage, and 4 means refused.

By default, the guard is ``db``, for services db-1 to db-3 in the ECS cluster ``main``. ``draft``
takes another cluster's name, or an ``(old, new)`` edit of the file. With ``stored=False``, the
stack doesn't store its configuration. ``names.by_guard`` names the table after the guard instead of
its first service, and ``names.by_region`` adds the region to account-wide names.
"""

import argparse

import pytest

from guard_tests.cli.guarded_account import GuardedAccount
from quorumshift.adapters.aws.client import Client
from quorumshift.cli.service import Service
from quorumshift.config import load
from quorumshift.domain.errors import InvalidRequest
from tests.cli.accounts import REGION
from tests.cli.running import run_in_account

pytestmark = pytest.mark.extended

REACHED_SYNTHESIS = 77
"""The exit code of the stubbed CDK synthesis, which ``install`` reaches if no check refuses."""
WITH_APPROVAL = ("[deployment]\n", '[deployment]\napprove = ["before-handover"]\n')
WITHOUT_BY_REGION = ("by_region = true\n", "")
WITHOUT_BY_GUARD = ("by_guard = true\n", "")


@pytest.fixture
def account(monkeypatch):
    fake_account = GuardedAccount()
    monkeypatch.setattr(
        "quorumshift.cli.commands.install.installer.run_module", lambda *_: REACHED_SYNTHESIS
    )
    monkeypatch.setattr(
        "quorumshift.adapters.aws.account.Account.client",
        lambda _, service, *more: Client(lambda: fake_account.api(service)),
    )
    return fake_account


@pytest.fixture
def prod(tmp_path):
    return tmp_path / "prod.toml"


@pytest.fixture
def other(tmp_path):
    return tmp_path / "other.toml"


def run_install(account, file, *options):
    code, out, err = run_in_account(account, file, "install", "--yes", *options)
    return code, " ".join(f"{err} {out}".split())


def build_cli_service(verb="status", **options):
    arguments = {"verb": verb, "region": REGION, "profile": None, "guard": None, **options}
    return Service(argparse.Namespace(**arguments))


def test_init_picks_a_new_guard_name_for_same_named_services_in_another_cluster(
    account, prod, other
):
    account.draft(prod)
    account.guard(prod)
    assert "because main/db-1,db-2,db-3 already has a guard named db" in account.draft(
        other, "staging"
    )
    assert (load(other).names.root, load(other).names.store) == ("staging-db", "staging-db")
    assert run_install(account, other)[0] == REACHED_SYNTHESIS


@pytest.mark.parametrize("stored", [True, False])
@pytest.mark.parametrize(
    "line", ["install --yes", "uninstall --yes", "unlock --all --yes", "stop", "status", "plan"]
)
def test_no_command_touches_the_guard_of_another_cluster(account, prod, other, line, stored):
    account.draft(other, "staging")
    account.draft(prod)
    account.guard(prod, stored=stored)
    code, _, output = run_in_account(account, other, *line.split())
    assert code == 2
    assert "guard db already protects main/db-1,db-2,db-3, but this" in output
    assert ("is for the staging environment" in output) == stored


def test_guard_can_move_to_another_ecs_cluster_once_its_services_are_deleted(account, prod, other):
    account.draft(other, "new")
    account.draft(prod)
    account.guard(prod)
    account.gone.add("main")
    assert run_install(account, other)[0] == REACHED_SYNTHESIS


def test_install_refuses_a_second_guard_for_the_same_services(account, prod, other):
    account.draft(other, name=('name = "db"', 'name = "second"'))
    account.draft(prod)
    account.guard(prod)
    code, output = run_install(account, other)
    assert code == 4
    assert "Guard db already protects main/db-1,db-2,db-3" in output


def test_install_refuses_a_table_name_collision_until_by_guard_is_set(account, prod, other):
    account.draft(prod, key=WITHOUT_BY_GUARD)
    account.guard(prod)
    account.draft(other, "staging", key=("by_guard = true", "by_guard = false"))
    code, output = run_install(account, other)
    assert code == 4
    assert "name db-1 for its DynamoDB table and log group. Set names.by_guard = true." in output
    other.write_text(other.read_text().replace("by_guard = false", "by_guard = true"))
    assert run_install(account, other)[0] == REACHED_SYNTHESIS


def test_install_refuses_to_change_by_guard_on_an_installed_guard(account, prod, other):
    account.draft(other)
    account.draft(prod, key=WITHOUT_BY_GUARD)
    account.guard(prod, stored=False)
    code, output = run_install(account, other)
    assert code == 4
    assert "would lose the guard's stored records. Set it back to false" in output
    account.draft(again := other.with_name("again.toml"))  # `init` keeps the installed value
    assert run_install(account, again)[0] == REACHED_SYNTHESIS


@pytest.mark.parametrize("by_region", [True, False])
def test_install_refuses_to_change_by_region_on_an_installed_guard(account, prod, other, by_region):
    installed, changed = (prod, other) if by_region else (other, prod)
    account.draft(prod)
    account.draft(other, key=WITHOUT_BY_REGION)
    account.guard(installed)
    assert build_cli_service(guard="db").names.by_region is by_region
    code, output = run_install(account, changed)
    assert code == 4
    assert f"Actions role. Set it back to {str(by_region).lower()}" in output
    account.draft(again := other.with_name("again.toml"))
    assert run_install(account, again)[0] == REACHED_SYNTHESIS


def test_dashboard_name_collision_blocks_a_first_install_only_without_by_region(
    account, prod, other
):
    account.dashboards.add("db")
    account.draft(prod)
    assert run_install(account, prod)[0] == REACHED_SYNTHESIS
    account.draft(other, key=WITHOUT_BY_REGION)
    code, output = run_install(account, other)
    assert code == 4
    assert "Set names.by_region = true" in output
    account.guard(other)
    assert run_install(account, other)[0] == REACHED_SYNTHESIS


@pytest.mark.parametrize(("command", "there"), [("install", "deploy"), ("uninstall", "destroy")])
def test_install_and_uninstall_refuse_a_stack_from_the_users_cdk_app(account, prod, command, there):
    account.draft(prod)
    account.guard(prod, place="Orders/")  # the stack's path in that app
    code, _, output = run_in_account(account, prod, command, "--yes")
    assert code == 2
    assert f"your own CDK app. Run `cdk {there}` in that app" in output


def test_commands_use_the_installed_configuration_and_warn_if_the_file_differs(
    account, prod, other, capsys
):
    account.draft(other, key=WITH_APPROVAL)
    account.draft(prod)
    account.guard(prod)
    assert (build_cli_service(config=prod).configuration, capsys.readouterr().err) == (
        load(prod),
        "",
    )
    assert build_cli_service("deploy", config=other).wiring.settings.approve == ()
    assert "differs from the installed guard in deployment.approve." in capsys.readouterr().err
    assert build_cli_service("doctor", config=other).configuration == load(other)


def test_commands_use_the_local_file_if_get_template_is_denied(account, prod, other):
    account.draft(other, key=WITH_APPROVAL)
    account.draft(prod)
    account.guard(prod)
    answers = account._answers()
    account._answers = lambda: {
        name: one for name, one in answers.items() if name != "get_template"
    }
    assert build_cli_service(config=other).configuration == load(other)


def test_uninstall_names_the_permission_that_tells_which_tool_manages_the_stack(account, prod):
    account.draft(prod)
    account.guard(prod)
    answers = account._answers()
    account._answers = lambda: {k: one for k, one in answers.items() if k != "get_template"}
    code, _, stderr = run_in_account(account, prod, "uninstall", "--dry-run")
    assert code == 1
    assert "quorumshift uninstall: your credentials lack the" in stderr


def test_guard_option_loads_the_configuration_from_the_installed_stack(account, prod):
    account.draft(prod, key=WITH_APPROVAL)
    with pytest.raises(InvalidRequest, match="no guard named 'db' in us-east-1"):
        build_cli_service(guard="db")
    account.guard(prod, stored=False)
    with pytest.raises(InvalidRequest, match="Pass the configuration file with --config"):
        build_cli_service(guard="db")
    account.guard(prod)
    assert build_cli_service(guard="db").configuration == load(prod)


# Which findings block an installation


def put_two_nodes_in_one_zone(account):
    account.network_of("db-3")["subnets"] = account.network_of("db-1")["subnets"]


RISKS = {
    "zones": put_two_nodes_in_one_zone,
    "disk": lambda account: account.definitions["db-2"].pop("volumes"),
    "health check of app": lambda account: account.app_of("db-1").update(
        healthCheck={"command": ["CMD", "etcdctl", "endpoint", "health"]}
    ),
}


@pytest.mark.parametrize("name", RISKS)
def test_cluster_risks_are_reported_but_do_not_block_install(account, prod, name):
    RISKS[name](account)
    account.draft(prod)
    code, output = run_install(account, prod)
    assert code == REACHED_SYNTHESIS
    assert f"don't block installation: {name}. Fix them once" in output


def test_failed_required_check_blocks_install_unless_it_is_skipped(account, prod):
    account.draft(prod)
    # Without etcd's port, the `server` check fails.
    account.app_of("db-2")["portMappings"] = [{"containerPort": 4180}]
    code, output = run_install(account, prod)
    assert (code, output.endswith("incorrect result, add --skip-check server")) == (4, True)
    assert run_install(account, prod, "--skip-check", "zones")[0] == 4
    assert run_install(account, prod, "--skip-check", "server")[0] == REACHED_SYNTHESIS


NO_EMAIL = ('email = "on-call@example.com"', "")


def test_a_first_guard_in_production_needs_a_recipient_unless_that_is_declined(account, prod):
    account.draft(prod, key=NO_EMAIL)
    code, output = run_install(account, prod)
    assert (code, "No one would be alerted" in output) == (4, True)
    option = output.split("`")[-2].split()
    assert run_install(account, prod, *option)[0] == REACHED_SYNTHESIS


def test_a_guard_needs_no_recipient_outside_production(account, prod):
    account.draft(prod, key=NO_EMAIL, name=('name = "prod"', 'name = "staging"'))
    assert run_install(account, prod)[0] == REACHED_SYNTHESIS


def test_a_guards_update_is_never_refused_for_lacking_a_recipient(account, prod):
    account.draft(prod, key=NO_EMAIL)
    account.guard(prod)
    assert run_install(account, prod)[0] == REACHED_SYNTHESIS


def test_uninstall_refuses_to_strand_a_cluster_whose_members_the_guard_manages(
    account, prod, monkeypatch
):
    monkeypatch.setattr("quorumshift.install.stacks.Stacks.resources", lambda *_: [])
    monkeypatch.setattr("quorumshift_guard.cli.install.why_uninstall_must_wait", lambda _: "")
    account.draft(prod, key=("[cluster]\n", '[cluster]\nmembership = "managed"\n'))
    account.guard(prod)
    code, out, _ = run_in_account(account, prod, "uninstall", "--yes")
    assert code == 4
    assert "--keep-service" in out
    assert "--delete-service" not in out, "an adopted service is never deleted"
