"""``install`` deploys pending task settings only when it is asked to."""

from types import SimpleNamespace

import pytest

from quorumshift.cli.commands import deploy
from quorumshift.cli.commands.install import settings
from quorumshift.cli.main import build_parser
from quorumshift.config import load
from quorumshift.config.effects import find_effect
from quorumshift.config.reading import differences
from tests.synthesized import CUSTOM_ALARMS_AND_CHECKS, LAUNCHED, SNAKETRON

PENDING = "a stack update changed memory. To apply it, run `quorumshift deploy --apply-settings`"


@pytest.fixture
def offer(monkeypatch):
    def run(options, *, pending=PENDING, deploy_exit_code=0):
        """Return the exit code, the sentence, and the options of each deployment."""
        deployments = []

        def record_deployment(deploy_options):
            deployments.append(deploy_options)
            return deploy_exit_code

        monkeypatch.setattr(deploy, "run", record_deployment)
        monkeypatch.setattr(deploy, "ask_yes_no", lambda _: True)
        monkeypatch.setattr(settings.StackSettings, "describe_pending", lambda _: pending)
        monkeypatch.setattr(settings, "describe_pending_settings", lambda _: pending)
        service = SimpleNamespace(
            options=build_parser("install").parse_args(["install", *options.split()]),
            live=None,
            wiring=SimpleNamespace(definitions=SimpleNamespace(live=lambda: "orders:1")),
        )
        return *settings.report_or_deploy_settings(service), deployments

    return run


@pytest.mark.parametrize("options", ["", "--yes", "--dry-run --apply-settings"])
def test_settings_stay_pending_without_consent(offer, options):
    """A prompt would be answered with yes, and deploy the settings without their code."""
    exit_code, sentence, deployments = offer(f"{options} --profile prod")
    assert (exit_code, deployments) == (0, [])
    assert "`quorumshift deploy --profile prod --apply-settings`" in sentence


@pytest.mark.parametrize(
    ("options", "asks_again"),
    [("--apply-settings", True), ("--apply-settings --yes", False)],
)
def test_settings_are_deployed_to_the_same_account(offer, options, asks_again):
    _, _, (deployment,) = offer(f"{options} --profile prod")
    assert (deployment.apply_settings, deployment.profile) == (True, "prod")
    assert deployment.yes is not asks_again


def test_nothing_is_deployed_if_nothing_is_pending(offer):
    assert offer("--apply-settings --yes", pending="") == (0, "", [])


# A rollback (3) keeps its exit code. Refusals (2 and 4) become failures (1), because those codes
# promise that nothing changed.
@pytest.mark.parametrize(("of_deploy", "of_install"), [(1, 1), (2, 1), (3, 3), (4, 1)])
def test_install_fails_if_the_deployment_does(offer, of_deploy, of_install):
    exit_code, sentence, _ = offer("--apply-settings --yes", deploy_exit_code=of_deploy)
    assert exit_code == of_install
    assert "NOT deployed" in sentence


def test_every_kind_of_changed_key_has_an_effect():
    keys = differences(
        load(SNAKETRON),
        load(LAUNCHED, CUSTOM_ALARMS_AND_CHECKS | {"service.environment.TZ": "UTC"}),
    )
    effects = {key: find_effect(key) for key in keys}
    assert effects["checks"] == "safe"
    assert effects["raft.dialect"] == "fixed"
    assert effects["service.environment.TZ"] == "next deployment"
