"""A guard belongs to its ECS cluster and services, and what is installed is the truth."""

from __future__ import annotations

import argparse

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.cli.service import Service
from quorumshift.config import load
from quorumshift.domain.errors import InvalidRequest
from tests.cli.accounts import REGION
from tests.cli.running import run
from tests.install.account import GuardedAccount

pytestmark = pytest.mark.extended

SYNTHESIZES = 77
"""What ``install`` ends with here once nothing has refused it."""
APPROVES = ("[deployment]\n", '[deployment]\napprove = ["before-handover"]\n')
WITHOUT_REGION = ("by_region = true\n", "")
AS_BEFORE = ("by_guard = true\n", "")


@pytest.fixture
def account(monkeypatch):
    found = GuardedAccount()
    monkeypatch.setattr(
        "quorumshift.cli.commands.install.installer.run_module", lambda *_: SYNTHESIZES
    )
    monkeypatch.setattr(
        "quorumshift.adapters.aws.account.Account.client",
        lambda _, service, *more: Client(lambda: found.api(service)),
    )
    return found


@pytest.fixture
def prod(tmp_path):
    return tmp_path / "prod.toml"


@pytest.fixture
def other(tmp_path):
    return tmp_path / "other.toml"


def install(account, file, *options):
    code, out, err = run(account, file, "install", "--yes", *options)
    return code, " ".join(f"{err} {out}".split())


def service(verb="status", **options):
    given = {"verb": verb, "region": REGION, "profile": None, "guard": None, **options}
    return Service(argparse.Namespace(**given))


def test_init_gives_the_same_services_of_another_cluster_a_guard_of_their_own(account, prod, other):
    account.draft(prod)
    account.guard(prod)
    assert "because main/db-1,db-2,db-3 already has a guard named db" in account.draft(
        other, "staging"
    )
    assert (load(other).names.root, load(other).names.store) == ("staging-db", "staging-db")
    assert install(account, other)[0] == SYNTHESIZES


@pytest.mark.parametrize("stored", [True, False])
@pytest.mark.parametrize(
    "line", ["install --yes", "uninstall --yes", "unlock --all --yes", "stop", "status", "plan"]
)
def test_no_command_touches_the_guard_of_another_cluster(account, prod, other, line, stored):
    account.draft(other, "staging")
    account.draft(prod)
    account.guard(prod, stored=stored)
    code, _, said = run(account, other, *line.split())
    assert code == 2
    assert "guard db already protects main/db-1,db-2,db-3, but this" in said


def test_a_guard_moves_once_its_services_are_gone(account, prod, other):
    account.draft(other, "new")
    account.draft(prod)
    account.guard(prod)
    account.gone.add("main")
    assert install(account, other)[0] == SYNTHESIZES


def test_no_service_gets_two_guards(account, prod, other):
    account.draft(other, name=('name = "db"', 'name = "second"'))
    account.draft(prod)
    account.guard(prod)
    code, said = install(account, other)
    assert code == 4
    assert "Guard db already protects main/db-1,db-2,db-3" in said


def test_no_two_guards_share_a_table_and_the_advice_parts_them(account, prod, other):
    account.draft(prod, key=AS_BEFORE)
    account.guard(prod)
    account.draft(other, "staging", key=("by_guard = true", "by_guard = false"))
    code, said = install(account, other)
    assert code == 4
    assert "name db-1 for its DynamoDB table and log group. Set names.by_guard = true." in said
    other.write_text(other.read_text().replace("by_guard = false", "by_guard = true"))
    assert install(account, other)[0] == SYNTHESIZES


def test_an_installed_guard_keeps_its_names(account, prod, other):
    account.draft(other)
    account.draft(prod, key=AS_BEFORE)
    account.guard(prod, stored=False)
    code, said = install(account, other)
    assert code == 4
    assert "would lose the guard's stored records. Set it back to false" in said
    account.draft(again := other.with_name("again.toml"))
    assert install(account, again)[0] == SYNTHESIZES


@pytest.mark.parametrize("by_region", [True, False])
def test_an_installed_guard_keeps_its_dashboard_and_its_role(account, prod, other, by_region):
    installed, changed = (prod, other) if by_region else (other, prod)
    account.draft(prod)
    account.draft(other, key=WITHOUT_REGION)
    account.guard(installed)
    assert service(guard="db").names.by_region is by_region
    code, said = install(account, changed)
    assert code == 4
    assert f"Actions role. Set it back to {str(by_region).lower()}" in said
    account.draft(again := other.with_name("again.toml"))
    assert install(account, again)[0] == SYNTHESIZES


def test_a_dashboard_of_the_same_name_is_in_the_way_only_of_an_earlier_file(account, prod, other):
    account.dashboards.add("db")
    account.draft(prod)
    assert install(account, prod)[0] == SYNTHESIZES
    account.draft(other, key=WITHOUT_REGION)
    code, said = install(account, other)
    assert code == 4
    assert "Set names.by_region = true" in said
    account.guard(other)
    assert install(account, other)[0] == SYNTHESIZES


@pytest.mark.parametrize(("command", "there"), [("install", "deploy"), ("uninstall", "destroy")])
def test_a_stack_of_the_teams_own_app_is_left_to_it(account, prod, command, there):
    account.draft(prod)
    account.guard(prod, place="Orders/")
    code, _, said = run(account, prod, command, "--yes")
    assert code == 2
    assert f"your own CDK app. Run `cdk {there}` in that app" in said


def test_a_command_acts_on_what_is_installed_and_says_that_the_file_differs(
    account, prod, other, capsys
):
    account.draft(other, key=APPROVES)
    account.draft(prod)
    account.guard(prod)
    assert (service(config=prod).configuration, capsys.readouterr().err) == (load(prod), "")
    assert service("deploy", config=other).settings.approve == ()
    assert "differs from the installed guard in deployment.approve." in capsys.readouterr().err
    assert service("doctor", config=other).configuration == load(other)


def test_without_the_right_to_ask_it_believes_its_file(account, prod, other):
    account.draft(other, key=APPROVES)
    account.draft(prod)
    account.guard(prod)
    answers = account._answers()
    account._answers = lambda: {
        name: one for name, one in answers.items() if name != "get_template"
    }
    assert service(config=other).configuration == load(other)


def test_uninstall_goes_on_with_the_policy_of_an_earlier_release(account, prod):
    account.draft(prod)
    account.guard(prod)
    answers = account._answers()
    account._answers = lambda: {k: one for k, one in answers.items() if k != "get_template"}
    assert (
        "Could not determine which tool manages" in run(account, prod, "uninstall", "--dry-run")[2]
    )


def test_a_guard_is_named_without_a_file(account, prod):
    account.draft(prod, key=APPROVES)
    with pytest.raises(InvalidRequest, match="no guard named 'db' in us-east-1"):
        service(guard="db")
    account.guard(prod, stored=False)
    with pytest.raises(InvalidRequest, match="Pass the configuration file with --config"):
        service(guard="db")
    account.guard(prod)
    assert service(guard="db").configuration == load(prod)


# Guard first


def in_two_zones(account):
    account.network_of("db-3")["subnets"] = account.network_of("db-1")["subnets"]


RISKS = {
    "zones": in_two_zones,
    "disk": lambda account: account.definitions["db-2"].pop("volumes"),
    "health check of app": lambda account: account.app_of("db-1").update(
        healthCheck={"command": ["CMD", "etcdctl", "endpoint", "health"]}
    ),
}


@pytest.mark.parametrize("name", RISKS)
def test_a_risk_of_the_cluster_is_shown_and_refuses_nothing(account, prod, name):
    RISKS[name](account)
    account.draft(prod)
    code, said = install(account, prod)
    assert code == SYNTHESIZES
    assert f"don't block installation: {name}. Fix them once" in said


def test_what_the_guard_needs_refuses_unless_it_is_skipped(account, prod):
    account.draft(prod)
    account.app_of("db-2")["portMappings"] = [{"containerPort": 4180}]
    code, said = install(account, prod)
    assert (code, said.endswith("incorrect result, add --skip-check server")) == (4, True)
    assert install(account, prod, "--skip-check", "zones")[0] == 4
    assert install(account, prod, "--skip-check", "server")[0] == SYNTHESIZES


def test_it_says_when_nobody_would_get_the_messages(account, prod, other):
    account.draft(prod)
    account.draft(other, key=("# email =", "email ="))
    assert ["No one will receive" in install(account, one)[1] for one in (prod, other)] == [
        True,
        False,
    ]
