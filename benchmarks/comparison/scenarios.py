"""The scenarios, which the manual cites by number.

Each starts with a healthy cluster and is followed by ``Team.finish``. The list and the frequencies
are model-labelled estimates, not data from production clusters.
"""

from collections.abc import Callable
from dataclasses import dataclass

from benchmarks.comparison.cluster import (
    CRASHES_LATER,
    DAY,
    EXITS_AT_START,
    HOUR,
    MINUTE,
    NEVER_JOINS,
    Cluster,
)
from benchmarks.comparison.team import Team

Script = Callable[[Team, Cluster], None]
_FIRST_START_SECONDS = 90
"""Roughly the seconds from the start of a deployment until its first new task runs."""


@dataclass(frozen=True, slots=True)
class Scenario:
    """Something that happens to a cluster about ``times`` times in two years."""

    number: int
    title: str
    times: float
    script: Script


SCENARIOS: list[Scenario] = []


def _scenario(number: int, title: str, *, times: float) -> Callable[[Script], Script]:
    """Return a decorator that adds a script to ``SCENARIOS``."""

    def register(script: Script) -> Script:
        SCENARIOS.append(Scenario(number, title, times, script))
        return script

    return register


@_scenario(1, "Good image", times=24)
def _good_image(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.new_image())


@_scenario(2, "Good image, deployed one service at a time", times=12)
def _good_image_serially(team: Team, cluster: Cluster) -> None:
    team.serial = True
    team.deploy(cluster.new_image())


@_scenario(3, "Setting changes, same image", times=10)
def _setting(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.new_setting())


@_scenario(4, "Good image that takes 4 min longer to start", times=2)
def _slow_startup(team: Team, cluster: Cluster) -> None:
    cluster.slow_startup(4 * MINUTE)
    team.deploy(cluster.new_image())


@_scenario(5, "Forced deployment after a secret rotation", times=4)
def _forced_deployment(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.original)


@_scenario(6, "Image can't be pulled, and is fixed", times=2)
def _missing_image(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.missing_image())
    team.fix(cluster.new_image())


@_scenario(7, "Bad setting stops the server at startup, and is reverted", times=3)
def _bad_setting(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.new_setting(EXITS_AT_START))
    team.fix(cluster.original)


@_scenario(8, "New version never joins, and is reverted", times=1)
def _never_joins(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.new_image(NEVER_JOINS))
    team.fix(cluster.original)


@_scenario(9, "New version crashes after 2 min, and is reverted", times=1)
def _early_crash(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.new_image(CRASHES_LATER, after=2 * MINUTE))
    cluster.sleep(_FIRST_START_SECONDS + 2 * MINUTE)
    team.fix(cluster.original)


@_scenario(10, "New version crashes after 40 min, and is reverted", times=0.5)
def _memory_leak(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.new_image(CRASHES_LATER, after=40 * MINUTE))
    cluster.sleep(_FIRST_START_SECONDS + 40 * MINUTE)
    team.fix(cluster.original)


@_scenario(11, "Two good merges, 3 min apart", times=4)
def _two_merges(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.new_image())
    cluster.sleep(3 * MINUTE)
    team.deploy(cluster.new_image())


@_scenario(12, "Bad image, with a fix merged 4 min later", times=2)
def _quick_fix(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.new_image(EXITS_AT_START))
    cluster.sleep(4 * MINUTE)
    team.deploy(cluster.new_image())


@_scenario(13, "Good image, reverted after 3 min", times=1)
def _early_revert(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.new_image())
    cluster.sleep(3 * MINUTE)
    team.deploy(cluster.original)


@_scenario(14, "Good image, reverted after 2 h", times=1)
def _late_revert(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.new_image())
    cluster.sleep(2 * HOUR)
    team.deploy(cluster.original)


@_scenario(15, "Bad image is deployed again after 30 min, then fixed", times=1)
def _bad_image_twice(team: Team, cluster: Cluster) -> None:
    bad = cluster.new_image(EXITS_AT_START)
    team.deploy(bad)
    cluster.sleep(30 * MINUTE)
    team.deploy(bad)
    team.fix(cluster.new_image())


@_scenario(16, "Manual canary: one service now, the rest after 2 h", times=2)
def _manual_canary(team: Team, cluster: Cluster) -> None:
    version = cluster.new_image()
    team.deploy(version, cluster.nodes[:1])
    cluster.sleep(2 * HOUR)
    team.deploy(version, cluster.nodes[1:])


@_scenario(17, "Bad image, deployed and reverted one service at a time", times=1)
def _bad_image_serially(team: Team, cluster: Cluster) -> None:
    team.serial = True
    team.deploy(cluster.new_image(EXITS_AT_START))
    team.fix(cluster.original)


@_scenario(18, "Serial pipeline dies after two services, and resumes 20 min later", times=1)
def _pipeline_dies(team: Team, cluster: Cluster) -> None:
    team.serial = True
    version = cluster.new_image()
    team.deploy(version, cluster.nodes[:2], dies=True)
    team.wait_for_jobs()
    cluster.sleep(20 * MINUTE)
    team.deploy(version, cluster.nodes[2:])


@_scenario(19, "AWS retires one task", times=10)
def _one_retirement(_team: Team, cluster: Cluster) -> None:
    cluster.announce_retirement(cluster.nodes[:1])
    cluster.wait_for_retirement()


@_scenario(20, "AWS retires all tasks", times=8)
def _full_retirement(team: Team, cluster: Cluster) -> None:
    cluster.announce_retirement(cluster.nodes)
    team.restart_before_retirement()
    cluster.wait_for_retirement()


@_scenario(21, "A node crashes between deployments", times=6)
def _crash(_team: Team, cluster: Cluster) -> None:
    cluster.crash(cluster.nodes[1])


@_scenario(22, "The last node crashes 4 min into a good deployment", times=0.5)
def _crash_during_deployment(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.new_image())
    cluster.sleep(4 * MINUTE)
    cluster.crash(cluster.nodes[-1])


@_scenario(23, "One of three Availability Zones is down for 40 min", times=0.5)
def _zone_outage(_team: Team, cluster: Cluster) -> None:
    zone = cluster.nodes[::3]
    cluster.remove_capacity(zone, 40 * MINUTE)
    for node in zone:
        cluster.crash(node)
    cluster.sleep(40 * MINUTE)


@_scenario(24, "No capacity for 20 min during a good deployment", times=1)
def _no_capacity(team: Team, cluster: Cluster) -> None:
    cluster.remove_capacity(cluster.nodes, 20 * MINUTE)
    team.deploy(cluster.new_image())
    cluster.sleep(20 * MINUTE)


@_scenario(25, "Forced deployment with a bad secret, fixed after 20 min", times=0.7)
def _bad_secret(team: Team, cluster: Cluster) -> None:
    cluster.set_secret(valid=False)
    team.deploy(cluster.original)
    cluster.sleep(20 * MINUTE)
    team.intervene("fixes the secret")
    cluster.set_secret(valid=True)
    team.deploy(cluster.original)


@_scenario(26, "Retirement exposes a bad secret, fixed after 30 min", times=0.5)
def _retirement_with_bad_secret(team: Team, cluster: Cluster) -> None:
    cluster.set_secret(valid=False)
    cluster.announce_retirement(cluster.nodes)
    team.restart_before_retirement()
    cluster.wait_until(lambda: not cluster.all_up(), 8 * DAY)
    cluster.sleep(30 * MINUTE)
    team.intervene("fixes the secret")
    cluster.set_secret(valid=True)
    team.restart_before_retirement()
    cluster.wait_for_retirement()


@_scenario(27, "The second node hangs on a full disk, and a fix is deployed", times=1)
def _one_node_hangs(team: Team, cluster: Cluster) -> None:
    cluster.hang(cluster.nodes[1:2])
    team.fix(cluster.new_setting())


@_scenario(28, "All nodes hang, and a hotfix is deployed", times=0.5)
def _all_nodes_hang(team: Team, cluster: Cluster) -> None:
    cluster.hang(cluster.nodes)
    team.fix(cluster.new_setting())


@_scenario(29, "Someone scales a service to 0 for 10 min, and later stops a task", times=3)
def _console_mistakes(_team: Team, cluster: Cluster) -> None:
    cluster.scale(cluster.nodes[0], 0)
    cluster.sleep(10 * MINUTE)
    cluster.scale(cluster.nodes[0], 1)
    cluster.sleep(10 * MINUTE)
    cluster.stop_task(cluster.nodes[1])


@_scenario(30, "An unrelated alarm fires for 3 min during a good deployment", times=1)
def _unrelated_alarm(team: Team, cluster: Cluster) -> None:
    team.deploy(cluster.new_image())
    cluster.sleep(3 * MINUTE)
    cluster.fire_alarm(3 * MINUTE)
