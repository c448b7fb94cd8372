"""Upgrades a starter that quorumshift 0.9.0 created from etcd 3.5 to 3.7, by the manual's steps.

The official client runs throughout. Like ``test_deployments.py``, the test runs this module as a
program.
"""

import re
import subprocess
import sys
import urllib.request
from pathlib import Path
from unittest import mock

import pytest

from quorumshift.servers.etcd.experimental import describe_replacement
from quorumshift_rehearsal.programs.etcd import EtcdBinaries
from tests.etcd_clients.program import EtcdClients
from tests.etcd_releases import ROOT, find_programs
from tests.releases.checkout import check_out
from tests.service_lifecycle.restoring import observe_cluster, wait_until_whole
from tests.service_lifecycle.terminal import Terminal

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3600)]

RELEASE_0_9_0 = "61c3c1e3"
ROLLED_BACK, REFUSED = 3, 4
EXPERIMENTAL = "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK"


@pytest.mark.parametrize("engine", ["codedeploy", "ecs", "rolling"])
def test_the_manuals_steps_reach_etcd_3_7_and_its_listed_mistakes_are_rolled_back(engine, tmp_path):
    subprocess.run([sys.executable, "-m", __name__, engine, tmp_path], cwd=ROOT, check=True)


def read_help(minor):
    command = [find_programs(minor)["etcd"], "--help"]
    return subprocess.check_output(command, stderr=subprocess.STDOUT, text=True)


@pytest.mark.parametrize("minor", ["3.5", "3.6"])
def test_etcd_3_6_and_3_7_accept_the_replacement_of_each_experimental_setting(minor):
    flags = set(re.findall(r"^ +--(experimental-[\w-]+)", read_help(minor), re.MULTILINE))
    assert len(flags) > 10
    for flag in flags - {"experimental-enable-v2v3"}:  # it has no replacement
        advice = describe_replacement(f"ETCD_{flag.upper().replace('-', '_')}")
        gate, variable = re.search(r"with (\w+=true)|to ETCD_(\w+)", advice).groups()
        option = f"feature-gates={gate}" if gate else f"{variable.lower().replace('_', '-')}=0"
        for newer in ("3.6", "3.7"):
            command = [find_programs(newer)["etcd"], f"--{option}", "--version"]
            assert subprocess.run(command, capture_output=True).returncode == 0, (newer, advice)


def read_manual_commands():
    page = (ROOT / "docs/servers/etcd.md").read_text(encoding="utf-8")
    section = page.partition("### Upgrade")[2].partition("\n## ")[0]
    return [f"{command} --yes" for command in re.findall(r"^ +(quorumshift .*)", section, re.M)]


def push_image(service, tag, minor):
    """Stand in for changing the Dockerfile's tag, and building and pushing the image."""
    etcd = EtcdBinaries(minor, find_programs(minor), "")
    with mock.patch("quorumshift_rehearsal.programs.images.find_etcd", return_value=etcd):
        service.push_image(tag)


def wait_until_on(minor, service, terminal):
    wait_until_whole(service, terminal, nodes=3)
    reports = observe_cluster(service).reports.values()
    assert [".".join(map(str, report.release[:2])) for report in reports] == [minor] * 3


def checks_for_corruption(service):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    address = min(observe_cluster(service).reports)
    with opener.open(f"http://{address}:2379/metrics", timeout=30) as response:
        return re.search(rb'feature_enabled{name="InitialCorruptCheck".*} 1', response.read())


def upgrade(service, terminal):
    deploy_3_5, deploy_3_6, apply_settings, deploy_3_7 = read_manual_commands()
    terminal.install_quorumshift()
    terminal.run("quorumshift install --yes")

    push_image(service, "v8", "3.7")  # with the old launcher
    output = terminal.run("quorumshift deploy --image v8 --irreversible --yes", ROLLED_BACK)
    assert "Deploy the latest 3.6 release first" in output
    wait_until_on("3.5", service, terminal)

    terminal.run("mkdir new && cd new && quorumshift init --server etcd && cp launcher.pyz ..")
    push_image(service, "v2", "3.5")
    terminal.run(deploy_3_5)
    wait_until_on("3.5", service, terminal)

    push_image(service, "v3", "3.6")
    if not service.configuration.is_blue_green:  # the guard has to notice the upgrade itself
        deploy_3_6 = deploy_3_6.replace("--irreversible", "")
    assert describe_replacement(EXPERIMENTAL) in terminal.run(deploy_3_6)
    wait_until_on("3.6", service, terminal)
    assert "irreversible" in terminal.run("quorumshift rollback --yes", REFUSED)

    push_image(service, "v4", "3.7")
    terminal.run(f"{deploy_3_7} --execution-name too-early", ROLLED_BACK)
    report = terminal.run("quorumshift report too-early && grep -o 'etcd 3.7[^<]*' too-early.html")
    assert "ignores experimental variables" in report
    wait_until_on("3.6", service, terminal)

    settings = terminal.file.read_text()
    replacement = 'ETCD_FEATURE_GATES = "InitialCorruptCheck=true"'
    terminal.file.write_text(settings.replace(f'{EXPERIMENTAL} = "true"', replacement))
    terminal.run(apply_settings)
    wait_until_on("3.6", service, terminal)

    terminal.run(deploy_3_7)
    wait_until_on("3.7", service, terminal)
    assert checks_for_corruption(service)


def main(engine, folder):
    from awsstage.core.quotas import RAISED
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import
    from tests.service_lifecycle.service import SETTINGS

    terminal = Terminal(folder)
    terminal.install_quorumshift(check_out(RELEASE_0_9_0, folder))
    if engine == "rolling":
        terminal.run("quorumshift init --server etcd --engine rolling")
        terminal.edit_configuration({"environment.name": "dev", "deployment.node_bake_seconds": 1})
    else:
        terminal.run("quorumshift init --server etcd")
        terminal.edit_configuration(SETTINGS | {"deployment.engine": engine})
    terminal.edit_configuration({f"service.environment.{EXPERIMENTAL}": "true"})
    with EmptyAccount(terminal, quotas=RAISED) as service:
        ecr = service.world.client("ecr")
        ecr.create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        push_image(service, "v1", "3.5")
        terminal.run("quorumshift install --yes")
        wait_until_on("3.5", service, terminal)
        with EtcdClients.of(service) as clients:
            upgrade(service, terminal)
        clients.report.check()


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
