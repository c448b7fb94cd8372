"""Runs seeded sequences of operations on one simulated service, and compares it with a model.

Run ``python -m tests.service_lifecycle.sequences --first 100 --count 50`` to try more seeds.
"""

import argparse
import random
import re
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from tests.crash.aws import ALARM
from tests.crash.external_faults import retirement
from tests.crash.source import SOURCE
from tests.sample import SETTINGS
from tests.service_lifecycle.simulation import SimulatedService

ENGINES = ("codedeploy", "ecs")
LENGTH = 8
CANARY = {
    "taskDefinition": "current",
    "initiator": "schedule",
    "whenBusy": "skip",
    "approval": False,
}
"""The request of a scheduled deployment, which redeploys the serving revision."""


@dataclass
class Model:
    """What should be serving. ``previous``: the image and setting that a rollback restores."""

    image: str = "v1"
    setting: str = "initial"
    stack_setting: str = "initial"
    nodes: int = 3
    previous: tuple[str, str] = ("", "")
    has_failed_release: bool = False
    migrations: list[str] = field(default_factory=list)

    def serve(self, image: str, setting: str) -> None:
        self.previous = self.image, self.setting
        self.image, self.setting = image, setting
        self.has_failed_release = False

    def release(self, image: str) -> None:
        self.migrations.append(image)
        self.serve(image, self.setting)


Operation = Callable[[SimulatedService, Model, random.Random], None]


def deploy(service, model, rng):
    image = service.push_image()
    service.expect_end(service.start(image=image), "Deployed")
    model.release(image)


def update_stack(service, model, rng):
    """The new setting stays pending, whatever else is deployed."""
    model.stack_setting = f"changed at {service.hub.now:.0f}"
    service.update_stack(model.stack_setting)


def apply_settings(service, model, rng):
    if model.stack_setting == model.setting:
        update_stack(service, model, rng)
    service.expect_end(service.start(applySettings=True), "Deployed")
    model.migrations.append(model.image)
    model.serve(model.image, model.stack_setting)


def migrate_while_canary_fires(service, model, rng):
    image = service.push_image()
    release = service.start(image=image)
    service.sleep(rng.choice([0.5, 30, 80]))
    service.expect_end(service.start(**CANARY), "Skipped")
    service.expect_end(release, "Deployed")
    model.release(image)


def deploy_bad_version(service, model, rng):
    """The new tasks crash at startup, or trigger an alarm once one of them votes."""
    image, old_voters = service.push_image(), service.voters
    release = service.start(image=image)
    if rng.random() < 0.5:
        service.crashing.add(image)
    else:
        service.wait_until(lambda: service.voters - old_voters, "a new voter")
        service.aws.alarms.add(ALARM)
        service.service.touch()
    service.expect_end(release, "RolledBack")
    service.aws.alarms.clear()
    model.migrations.append(image)
    model.has_failed_release = True


def roll_back(service, model, rng):
    """After a failed release, it takes the revision that the refusal names. A rollback to a deleted
    image must leave the serving version alone."""
    rollback = service.start(taskDefinition="previous")
    if model.has_failed_release:
        service.expect_end(rollback, "Failed")
        (revision,) = re.findall(r"rollback --to (\S+)`", rollback.ended.cause)
        rollback = service.start(taskDefinition=revision, asServed=True)
    image, setting = model.previous
    if image in service.crashing:
        service.expect_end(rollback, "Failed", "RolledBack")
    else:
        service.expect_end(rollback, "Deployed")
        model.serve(image, setting)


def replace_release(service, model, rng):
    """A fix replaces a release that is building, migrating or moving the votes."""
    phase, old_voters = rng.choice(["build", "migration", "handover"]), service.voters
    if phase == "build":
        release = service.start(source=SOURCE)
        service.sleep(30)
    else:
        image = service.push_image()
        release = service.start(image=image)
        model.migrations.append(image)
        service.wait_until(lambda: service.is_migrating, "the migration")
    if phase == "handover":
        service.wait_until(lambda: service.voters - old_voters, "a new voter")
    fix = service.push_image()
    service.expect_end(service.start(image=fix, whenBusy="replace"), "Deployed")
    service.expect_end(release, "Failed", "RolledBack")
    model.release(fix)


def lose_node_and_fix(service, model, rng):
    """The serving image has been deleted, so ECS can't replace the lost node."""
    service.source.deleted.add(service.source.tags[model.image])
    service.crashing.add(model.image)
    service.lose(rng.choice(sorted(service.voters)))
    service.sleep(rng.choice([5, 60, 300]))
    fix = service.push_image()
    if model.nodes == 3:
        service.expect_end(service.start(image=fix), "Failed")
    service.expect_end(service.start(image=fix, allowDegraded=True), "Deployed")
    model.release(fix)


def scale(service, model, rng):
    model.nodes = 5 if model.nodes == 3 else 3
    service.service.scale(model.nodes)
    service.wait_until(lambda: len(service.voters) == model.nodes, f"{model.nodes} voters")


def retire_tasks(service, model, rng):
    """Sometimes an alarm is already firing."""
    if rng.random() < 0.5:
        service.aws.alarms.add(ALARM)
    old_tasks = set(service.service.tasks)
    notice = retirement([f"{SETTINGS.cluster}|{SETTINGS.service}"], service.hub.now + 86_400)
    service.functions.send("Reconcile", notice)
    service.wait_until(lambda: old_tasks.isdisjoint(service.service.tasks), "new tasks")
    service.aws.alarms.clear()


OPERATIONS = (
    deploy,
    update_stack,
    apply_settings,
    migrate_while_canary_fires,
    deploy_bad_version,
    roll_back,
    replace_release,
    lose_node_and_fix,
    scale,
    retire_tasks,
)


def choose_operations(seed: int, length: int = LENGTH) -> list[Operation]:
    return random.Random(seed).choices(OPERATIONS, k=length)


def assert_matches_model(service: SimulatedService, model: Model) -> None:
    """The invariants also require that each serving task votes and is locked."""
    service.check_invariants()
    serving = [service.read_version(task) for task in service.service.serving()]
    assert serving == [(model.image, model.setting)] * model.nodes, f"serving {serving}: {model}"
    assert service.migrations == model.migrations, f"migrated {service.migrations}: {model}"
    pending = service.describe_pending()
    is_pending = model.setting != model.stack_setting
    assert ("--apply-settings" in pending) == is_pending, f"pending {pending!r}: {model}"


def run_sequence(engine: str, operations: Sequence[Operation], seed: int = 0) -> None:
    """Deploy v2 and then run the operations. Raise ``AssertionError`` at the first mismatch."""
    service, model, rng = SimulatedService(engine), Model(), random.Random(f"details {seed}")
    names = []
    with service.running():
        for operation in (deploy, *operations):
            names.append(operation.__name__)
            try:
                operation(service, model, rng)
                assert_matches_model(service, model)
            except AssertionError as error:
                raise AssertionError(f"{', '.join(names)}: {error}") from error
            service.sleep(rng.choice([1, 60, 900]))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--count", type=int, default=1, help="the number of seeds")
    parser.add_argument("--length", type=int, default=LENGTH, help="operations per sequence")
    options = parser.parse_args()
    exit_code = 0
    for seed in range(options.first, options.first + options.count):
        for engine in ENGINES:
            try:
                run_sequence(engine, choose_operations(seed, options.length), seed)
                print(f"seed {seed} on {engine}: passed", flush=True)
            except AssertionError as error:
                print(f"seed {seed} on {engine}: FAILED after {error}", flush=True)
                exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
