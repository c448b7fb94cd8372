"""For any service, ``init --from-service`` writes a file that loads and that ``doctor`` accepts,
with all of the team's safeguards, or one of the two says what is in the way."""

from __future__ import annotations

import json
import operator
import tempfile
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumshift.config import load
from tests.cli.accounts import ACCOUNT, BLUE, CODEDEPLOY, ECS, OTHER, REGION, TRAITS, Account, Trait
from tests.cli.running import run

pytestmark = pytest.mark.extended


def failed(account: Account, file: Path) -> dict[str, str]:
    """Name of each check that is FAIL → its fix."""
    groups = json.loads(run(account, file, "doctor", "--output", "json")[1])["groups"]
    checks = (check for group in groups for check in group["checks"])
    return {check["name"]: check["fix"] for check in checks if check["state"] == "ng"}


def adopt(controller: str, traits: list[Trait], folder: Path) -> None:
    account, file = Account(controller), folder / "quorumshift.toml"
    for trait in traits:
        trait.change(account)
    code, _, said = run(account, file, "init", "--from-service", "main/ledger")
    assert "hunter2" not in said + (file.read_text() if file.exists() else "")
    for end, expected in (("refused", (2, False)), ("beside", (0, True))):
        if fatal := [trait for trait in traits if trait.ends == end]:
            assert (code, file.exists()) == expected, said
            first = said.split("to do:")[code == 0]
            assert "cannot be adopted" in first
            assert fatal[0].says in first
            return
    assert code == 0, said
    assert [trait.says for trait in traits if trait.says not in said] == [], said
    assert bool(said) == any(trait.says for trait in traits), said
    if any(trait.ends for trait in traits):
        return
    drafted = load(file)
    for trait in traits:
        assert {key: operator.attrgetter(key)(drafted) for key in trait.keeps} == trait.keeps
    wanted = {name for trait in traits if trait.fails for name in trait.fails.split("|")}
    assert failed(account, file).keys() == wanted


EACH = [
    pytest.param(controller, trait, id=f"{controller}: {subject}: {name}")
    for subject, traits in TRAITS.items()
    for name, trait in traits.items()
    for controller in (CODEDEPLOY, ECS)
    if trait.only in ("", controller)
]


@pytest.mark.parametrize(("controller", "trait"), EACH)
def test_each_trait_is_kept_or_named(controller, trait, tmp_path):
    adopt(controller, [trait], tmp_path)


@st.composite
def accounts(draw):
    controller = draw(st.sampled_from((CODEDEPLOY, ECS)))
    subjects = [one for one in TRAITS if one != "kind" or draw(st.integers(0, 5)) == 5]
    names = []
    for subject in subjects:
        fitting = [name for name, one in TRAITS[subject].items() if one.only in ("", controller)]
        if name := draw(st.none() | st.sampled_from(fitting)):
            names.append((subject, name))
    return controller, names


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(accounts())
def test_traits_are_kept_or_named_in_any_combination(account):
    controller, names = account
    with tempfile.TemporaryDirectory() as folder:
        adopt(controller, [TRAITS[subject][name] for subject, name in names], Path(folder))


def test_a_service_can_be_named_by_its_arn(tmp_path):
    arn, file = f"arn:aws:ecs:{REGION}:{ACCOUNT}:service/main/ledger", tmp_path / "q.toml"
    assert run(Account(ECS), file, "init", "--from-service", arn)[0] == 0
    assert (load(file).names.cluster, load(file).names.service) == ("main", "ledger")


@pytest.mark.parametrize("also", ["", 'application = "shop"'])
def test_doctor_finds_the_group_that_a_file_would_create_again(also, tmp_path):
    account, file = Account(CODEDEPLOY), tmp_path / "q.toml"
    run(account, file, "init", "--from-service", "main/ledger")
    file.write_text(file.read_text().replace("deployment_group = true", "").replace(also, ""))
    ((name, fix),) = failed(account, file).items()
    assert name == "deployment group"
    assert 'adopt.deployment_group = true, names.application = "shop"' in fix


def test_a_healthy_doctor_prints_one_entry_for_each_group_that_applies(tmp_path):
    account, file = Account(CODEDEPLOY), tmp_path / "q.toml"
    run(account, file, "init", "--from-service", "main/ledger")
    groups = json.loads(run(account, file, "doctor", "--output", "json")[1])["groups"]
    code, page, _ = run(account, file, "doctor")
    *lines, deferred, inapplicable, _ = page.replace("\n     ", " ").splitlines()
    assert "checks deferred" in deferred
    assert "checks not applicable" in inapplicable
    omitted = ("build", "secrets", "database", "Raft", "schedule")
    assert (code, [line[5:].partition(":")[0] for line in lines]) == (
        0,
        [g["name"] for g in groups if g["name"] not in omitted],
    )
    assert "missing IAM permission" in lines[1]
    assert "  OK   controller: CODE_DEPLOY" in run(account, file, "doctor", "--all")[1]


def test_a_codedeploy_service_behind_rules_is_adopted_with_a_warning(tmp_path):
    account, file = Account(CODEDEPLOY), tmp_path / "q.toml"
    for port in (80, 9000):
        account.listen(port, OTHER)
        account.rule(port, 10, BLUE)
        account.rules[port][0]["Conditions"] = [{"Field": "path-pattern", "Values": ["/ok*"]}]
    _, printed, to_do = run(account, file, "init", "--from-service", "main/ledger")
    assert "the listener rule has conditions (path-pattern)" in to_do
    assert "Estimated cost" not in printed
    assert failed(account, file) == {}
    assert "AWS doesn't document it" in " ".join(run(account, file, "doctor")[1].split())
    account.rule(80, 11, BLUE)
    assert "keep only one rule" in failed(account, file)["production listener"]
