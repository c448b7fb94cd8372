"""Tests ``init --from-service`` and ``doctor`` on many kinds of existing blue/green services.

Either ``init`` writes a valid file that keeps the service's safeguards and passes ``doctor``, or
one of the two commands reports the obstacle. A *trait* is one variation of the service, such as a
sidecar, with its expected results (see ``Trait`` in accounts.py).

``run_in_account`` returns the exit code, stdout and stderr. The account runs the service
``main/ledger``, and its CodeDeploy application is ``shop``.
"""

import json
import operator
import tempfile
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumshift.config import load
from tests.cli.accounts import ACCOUNT, BLUE, CODEDEPLOY, ECS, OTHER, REGION, TRAITS, Account, Trait
from tests.cli.running import run_in_account

pytestmark = pytest.mark.extended


def find_failed_checks(account: Account, file: Path) -> dict[str, str]:
    """Run ``doctor``, and map each failed check's name to its fix."""
    groups = json.loads(run_in_account(account, file, "doctor", "--output", "json")[1])["groups"]
    checks = (check for group in groups for check in group["checks"])
    return {check["name"]: check["fix"] for check in checks if check["state"] == "ng"}


def adopt_and_verify(controller: str, traits: list[Trait], folder: Path) -> None:
    """Apply the traits, run ``init`` and ``doctor``, and assert each trait's expected results."""
    account, file = Account(controller), folder / "quorumshift.toml"
    for trait in traits:
        trait.change(account)
    code, _, stderr = run_in_account(account, file, "init", "--from-service", "main/ledger")
    # One trait puts this password in an environment variable.
    assert "hunter2" not in stderr + (file.read_text() if file.exists() else "")
    # ``ends`` is set if init can't adopt the service: it writes no file (refused), a file for a
    # second service (beside), or one that the user must finish (incomplete).
    for end, expected in (("refused", (2, False)), ("beside", (0, True))):
        if fatal := [trait for trait in traits if trait.ends == end]:
            assert (code, file.exists()) == expected, stderr
            first_message = stderr.split("to do:")[code == 0]
            assert "cannot be adopted" in first_message
            assert fatal[0].says in first_message
            return
    assert code == 0, stderr
    assert [trait.says for trait in traits if trait.says not in stderr] == [], stderr
    assert bool(stderr) == any(trait.says for trait in traits), stderr
    if any(trait.ends for trait in traits):
        return
    drafted = load(file)
    for trait in traits:
        assert {key: operator.attrgetter(key)(drafted) for key in trait.keeps} == trait.keeps
    expected_failures = {name for trait in traits if trait.fails for name in trait.fails.split("|")}
    assert find_failed_checks(account, file).keys() == expected_failures


SINGLE_TRAIT_CASES = [
    pytest.param(controller, trait, id=f"{controller}: {subject}: {name}")
    for subject, traits in TRAITS.items()
    for name, trait in traits.items()
    for controller in (CODEDEPLOY, ECS)
    if trait.only in ("", controller)
]


@pytest.mark.parametrize(("controller", "trait"), SINGLE_TRAIT_CASES)
def test_adoption_preserves_each_service_trait_or_reports_it_as_an_obstacle(
    controller, trait, tmp_path
):
    adopt_and_verify(controller, [trait], tmp_path)


@st.composite
def trait_combinations(draw):
    """Draw a deployment controller and at most one trait of each subject."""
    controller = draw(st.sampled_from((CODEDEPLOY, ECS)))
    subjects = [subject for subject in TRAITS if subject != "kind" or draw(st.integers(0, 5)) == 5]
    names = []
    for subject in subjects:
        applicable = [
            name for name, trait in TRAITS[subject].items() if trait.only in ("", controller)
        ]
        if name := draw(st.none() | st.sampled_from(applicable)):
            names.append((subject, name))
    return controller, names


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(trait_combinations())
def test_adoption_preserves_or_reports_service_traits_in_any_combination(account):
    controller, names = account
    with tempfile.TemporaryDirectory() as folder:
        adopt_and_verify(
            controller, [TRAITS[subject][name] for subject, name in names], Path(folder)
        )


def test_init_from_service_accepts_a_service_arn(tmp_path):
    arn, file = f"arn:aws:ecs:{REGION}:{ACCOUNT}:service/main/ledger", tmp_path / "q.toml"
    assert run_in_account(Account(ECS), file, "init", "--from-service", arn)[0] == 0
    assert (load(file).names.cluster, load(file).names.service) == ("main", "ledger")


@pytest.mark.parametrize("also", ["", 'application = "shop"'])
def test_doctor_fails_if_the_file_does_not_adopt_the_existing_deployment_group(also, tmp_path):
    """``also`` is a second line to delete from the generated file."""
    account, file = Account(CODEDEPLOY), tmp_path / "q.toml"
    run_in_account(account, file, "init", "--from-service", "main/ledger")
    file.write_text(file.read_text().replace("deployment_group = true", "").replace(also, ""))
    ((name, fix),) = find_failed_checks(account, file).items()
    assert name == "deployment group"
    assert 'adopt.deployment_group = true, names.application = "shop"' in fix


def test_doctor_prints_one_entry_per_applicable_group_when_no_check_fails(tmp_path):
    account, file = Account(CODEDEPLOY), tmp_path / "q.toml"
    run_in_account(account, file, "init", "--from-service", "main/ledger")
    groups = json.loads(run_in_account(account, file, "doctor", "--output", "json")[1])["groups"]
    code, page, _ = run_in_account(account, file, "doctor")
    *lines, deferred, inapplicable, _ = page.replace("\n     ", " ").splitlines()
    assert "checks deferred" in deferred
    assert "checks not applicable" in inapplicable
    assert "cannot tell whether the service fits" in lines[-2]  # the account denies its quotas
    lines = [line for line in lines if not line.startswith("  SKIP")]
    omitted = ("build", "secrets", "database", "Raft", "schedule")
    assert (code, [line[5:].partition(":")[0] for line in lines]) == (
        0,
        [g["name"] for g in groups if g["name"] not in omitted],
    )
    assert "missing IAM permission" in lines[1]
    assert "  OK   controller: CODE_DEPLOY" in run_in_account(account, file, "doctor", "--all")[1]


def test_a_codedeploy_service_behind_rules_is_adopted_with_a_warning(tmp_path):
    account, file = Account(CODEDEPLOY), tmp_path / "q.toml"
    for port in (80, 9000):  # the production and test listeners
        account.listen(port, OTHER)  # the default action forwards to another service
        account.rule(port, 10, BLUE)  # a rule with priority 10 forwards to this one
        account.rules[port][0]["Conditions"] = [{"Field": "path-pattern", "Values": ["/ok*"]}]
    _, printed, to_do = run_in_account(account, file, "init", "--from-service", "main/ledger")
    assert "the listener rule has conditions (path-pattern)" in to_do
    assert "Estimated cost" not in printed  # init prints it only for a new service
    assert find_failed_checks(account, file) == {}
    assert "AWS doesn't document it" in " ".join(run_in_account(account, file, "doctor")[1].split())
    account.rule(80, 11, BLUE)
    assert "keep only one rule" in find_failed_checks(account, file)["production listener"]
