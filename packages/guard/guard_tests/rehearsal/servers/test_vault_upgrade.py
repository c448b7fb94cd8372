"""Tests upgrading real Vault under load (``up``), and then attempting a downgrade (``down``).

In a deployment's result, ``runs`` is ``new`` if its image runs afterwards, and ``old`` if the
previous image does.
"""

import json
import os
import subprocess
import sys
import threading
import urllib.request
from pathlib import Path

import pytest

from awsstage.core.quick import import_moto
from guard_tests.rehearsal.servers import stock
from guard_tests.servers.vault.cluster import NEW, OLD, find_vault_binary
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.rolling.shapes import ONE_SERVICE
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import SAMPLES
from quorumshift_rehearsal.views.live import live_view
from tests.config.files import ROOT


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_an_upgrade_loses_nothing_and_the_older_version_never_leads_again():
    find_vault_binary(OLD), find_vault_binary(NEW)
    command = [
        sys.executable,
        "-m",
        "guard_tests.rehearsal.servers.test_vault_upgrade",
        ONE_SERVICE,
    ]
    process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert process.returncode == 0, process.stderr[-6000:]
    print(process.stdout)
    results = json.loads(process.stdout)
    assert (results["up"]["outcome"], results["up"]["runs"]) == ("Deployed", "new")
    assert (results["down"]["outcome"], results["down"]["runs"]) == ("RolledBack", "old")
    assert f"runs Vault {OLD}, but the active node runs {NEW}" in results["down"]["cause"]
    assert results["active"] == [OLD, NEW]  # the successive versions of the active node
    assert (results["lost"], results["quorumLost"]) == (0, 0)
    assert results["acknowledged"] > 300


def upgrade_and_downgrade(shape):
    """Each image has the Vault that is on the PATH when it is pushed."""
    path, sample, active = os.environ["PATH"], SAMPLES["vault"], []

    def use(version):
        os.environ["PATH"] = f"{Path(find_vault_binary(version)).parent}{os.pathsep}{path}"

    use(OLD)
    options = Options(3, 20, 50, sample.speed, None, sample.file(), shape=shape)
    with Rehearsal(options) as rehearsal, live_view(rehearsal, sys.stderr):
        rehearsal.bring_up()
        watch = threading.Thread(target=_note_versions, args=(rehearsal, active), daemon=True)
        watch.start()
        results = {}
        for name, version in (("up", NEW), ("down", OLD)):
            use(version)
            results[name] = stock.run_deployment(rehearsal, name, "normal", None, "ours")
        load = rehearsal.load.finish(quorum=rehearsal.observer.snapshot().has_quorum)
        observed = rehearsal.observer.finish()
    return results | {
        "active": active,
        "acknowledged": load.acknowledged,
        "lost": load.lost + load.unreadable,
        "failed": load.failed,
        "quorumLost": observed.quorum_lost_seconds,
    }


def _note_versions(rehearsal, active):
    """Append the version of the active node whenever it changes. Only that node answers 200."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    while not rehearsal.world.stopping.wait(0.5):
        for task in rehearsal.ecs.tasks():
            try:
                with opener.open(
                    f"http://{task.address}:8200/v1/sys/health", timeout=2
                ) as response:
                    version = json.load(response)["version"]
            except OSError:
                continue
            active += [version] * (active[-1:] != [version])


if __name__ == "__main__":
    import_moto()
    print(json.dumps(upgrade_and_downgrade(sys.argv[1]), indent=1))
