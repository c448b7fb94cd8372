"""Who deploys the service and how, the alarms, the functions and the state machines."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from quorumshift.doctor.checks import Checklist, Fact, Group, because, listed
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import DeploymentGroup, Facts, Function
from quorumshift.doctor.stage import AGAIN, Stage
from quorumshift.doctor.traffic import listener_on
from quorumshift.domain.deployment.appspec import MOST_ALARMS, ROLLBACK_EVENTS, TOO_MANY_ALARMS
from quorumshift.domain.deployment.existing_service import ROLLS
from quorumshift.domain.deployment.strategy import minutes_in_all

_IN_THE_GROUP = "have its owner change the group (`aws deploy update-deployment-group`)"
_SERVICE, _LISTENERS, _TARGETS = (
    "service of the group",
    "listeners of the group",
    "target groups of the group",
)
_REST = ("auto rollback", "alarms", "under way")
_OF_ECS = ("rules", "target groups of the service", "alarms", "under way")


def deployment(expected: Expected, facts: Facts, stage: Stage) -> Group:
    """The group ``deployment``."""
    checks = Checklist("deployment")
    if expected.by_ecs:
        _ecs(checks, expected, facts, stage)
    else:
        _codedeploy(checks, expected, facts, stage)
    _functions(checks, expected, facts, stage)
    _machines(checks, facts.machines, stage)
    _own_functions(checks, facts.own_functions)
    return checks.group()


def _ecs(checks: Checklist, expected: Expected, facts: Facts, stage: Stage) -> None:
    """A service under the ECS controller names its hooks and rules itself."""
    name = "lifecycle hooks"
    missing = f"there is no active service {expected.names.service}"
    found = checks.value(facts.group, name, missing, AGAIN, stage.deployment)
    if found is None:
        checks.skip(because("the service is not known"), *_OF_ECS)
        return
    if facts.service.value and expected.moves(facts.service.value.controller):
        why = because("the deployment that gives the service to ECS brings them along")
        checks.skip(why, name, *_OF_ECS[:-1])
        _named(checks, expected, facts)
        _running(checks, facts)
        return
    adopted = expected.configuration.adopted_from_ecs
    if adopted and not found.production:
        checks.ng(name, "the service names no rule and no second target group", ROLLS)
        checks.skip(because("ECS cannot move its traffic"), *_OF_ECS)
        return
    _hooks(checks, name, expected, found, stage)
    before_first = adopted and not expected.asked & found.hooks
    if before_first and not found.test:  # the first deployment names the rule
        found = replace(found, test=frozenset({expected.adopt.test_listener}))
    _listeners(checks, "rules", expected, facts, found)
    _targets(checks, "target groups of the service", expected, facts, found)
    lost = {*found.alarms} - {*expected.configuration.alarms.own, *expected.names.alarms}
    if before_first and lost and not found.alarms_off:
        seen = f"{listed(lost)} would no longer watch the service"
        checks.ng("alarms", seen, "add that to alarms.own: the first deployment would be refused")
    elif before_first:
        checks.skip(because("the first deployment brings them along"), "alarms")
    else:
        _alarms(checks, facts, found)
    _running(checks, facts)


def _named(checks: Checklist, expected: Expected, facts: Facts) -> None:
    """ECS deploys only if the production or the test listener names each target group. CodeDeploy
    does not need that."""
    name = "target groups of the listeners"
    if facts.listeners.value is None or facts.targets.value is None:
        checks.skip(because("the listeners or the target groups are not known"), name)
        return
    ports, adopt = expected.load_balancer, expected.adopt
    both = (
        listener_on(facts.listeners.value, ports.listener_port, adopt.production_listener),
        listener_on(facts.listeners.value, ports.test_listener_port, adopt.test_listener),
    )
    named = {group for one in both if one for group in one.weights}
    lacking = [one.name for one in facts.targets.value if one.arn not in named]
    checks.require(
        not lacking,
        name,
        f"neither listener names {listed(lacking)}" if lacking else "both are named",
        "add it to the default action of both listeners, with weight 0 (`aws elbv2 "
        "modify-listener`): ECS deploys only between groups that a listener names",
    )


def _hooks(
    checks: Checklist, name: str, expected: Expected, found: DeploymentGroup, stage: Stage
) -> None:
    brought = expected.configuration.brings_hooks
    lacking = {at for at, _ in expected.asked - found.hooks}
    if stage.deployment:
        checks.skip(stage.deployment, name)
    else:
        checks.require(
            not lacking,
            name,
            f"none of ours at {listed(lacking)}" if lacking else f"{len(expected.asked)} stages",
            f"{'run `quorumshift deploy`, which adds them' if brought else AGAIN}; otherwise "
            "nothing guards the Raft cluster there",
        )
    roles = {role for function, role in found.hook_roles if function not in expected.hooks}
    if brought and roles:
        unknown = roles - set(expected.adopt.hook_roles)
        checks.require(
            not unknown,
            "roles of its own hooks",
            listed(unknown or roles),
            f"add this to adopt.hook_roles, and {AGAIN}: a deployment keeps these hooks, so it "
            "must be allowed to pass their roles",
        )


def _codedeploy(checks: Checklist, expected: Expected, facts: Facts, stage: Stage) -> None:
    name, wanted = expected.names.application, expected.names.deployment_group
    adopted = expected.adopt.deployment_group
    rival = facts.rival.value
    if rival and (stage.deployment or rival != (name, wanted)):
        checks.ng(
            "deployment group",
            f"{rival[1]} of the application {rival[0]} deploys the service, and CodeDeploy refuses "
            "a second group",
            f'set adopt.deployment_group = true, names.application = "{rival[0]}" and '
            f'names.deployment_group = "{rival[1]}"',
        )
        checks.skip(because("it is not adopted"), _SERVICE, _LISTENERS, _TARGETS, *_REST)
        return
    fix, not_yet = ("correct [names]", "") if adopted else (AGAIN, stage.deployment)
    missing = f"there is no application {name}"
    application = checks.value(facts.application, "application", missing, fix, not_yet)
    if application is not None and not_yet:
        seen = f"{name} exists, and the stack would create it"
        checks.ng("application", seen, "give another name in names.application")
    elif application is not None:
        checks.require(
            application == "ECS",
            "application",
            f"{name}, for {application}",
            "an application's platform cannot be changed: delete the application, or give another "
            f"name in names.application, and {AGAIN}",
        )
    missing = f"there is no {wanted} in {name}"
    group = checks.value(facts.group, "deployment group", missing, fix, not_yet)
    if group is None:
        why = because("the deployment group is not known")
        checks.skip(why, _SERVICE, _LISTENERS, _TARGETS, *_REST)
        return
    checks.ok("deployment group", wanted)
    _group(checks, expected, facts, group)
    if adopted:
        _adopted_group(checks, expected, facts, group, stage)
    else:
        _rollback(checks, group)
        _alarms(checks, facts, group)
    _running(checks, facts)


def _group(checks: Checklist, expected: Expected, facts: Facts, group: DeploymentGroup) -> None:
    wanted = f"{expected.names.cluster}/{expected.names.service}"
    checks.require(
        group.services == (wanted,),
        _SERVICE,
        listed(group.services) or "none",
        f"it must be {wanted}: correct [names], or {_mend(expected)}",
    )
    _listeners(checks, _LISTENERS, expected, facts, group)
    _targets(checks, _TARGETS, expected, facts, group)


def _mend(expected: Expected) -> str:
    """How to change what deploys the service."""
    if expected.configuration.adopted_from_ecs:
        return "check [names]"
    return _IN_THE_GROUP if expected.adopt.deployment_group and not expected.by_ecs else AGAIN


def _rollback(checks: Checklist, group: DeploymentGroup) -> None:
    lacking = {*ROLLBACK_EVENTS} - group.rollback
    checks.require(
        not lacking,
        "auto rollback",
        f"not on {listed(lacking)}" if lacking else "on failure, alarm and request",
        f"{AGAIN}; otherwise a deployment that fails is not rolled back",
    )


def _adopted_group(
    checks: Checklist, expected: Expected, facts: Facts, group: DeploymentGroup, stage: Stage
) -> None:
    """Each deployment brings rollback and alarms along. The waits are the group's."""
    checks.ok("auto rollback", "each deployment of quorumshift switches it on")
    deployment = expected.configuration.deployment
    needed = group.waits + minutes_in_all(deployment.config)
    if group.keeps_blue:
        seen = "the group keeps the old tasks (KEEP_ALIVE)"
        checks.ng("waits", seen, f"{_IN_THE_GROUP}, so that it terminates them")
    else:
        checks.require(
            needed < deployment.deadline_minutes,
            "waits",
            f"{needed} min with the traffic's steps; the deadline is {deployment.deadline_minutes}",
            f"raise deployment.deadline_minutes above {needed}: every deployment would roll back",
        )
    unborn = expected.names.alarms if stage.deployment else ()
    existing = tuple(name for name in group.alarms if name not in unborn)
    if len(group.alarms) > MOST_ALARMS:
        seen = f"{len(group.alarms)} with ours, and CodeDeploy takes {MOST_ALARMS}"
        checks.ng("alarms", seen, f"in the group and in alarms.own, {TOO_MANY_ALARMS}")
    elif existing:
        _alarms(checks, facts, replace(group, alarms=existing))
    else:
        checks.skip(stage.deployment, "alarms")


def _targets(
    checks: Checklist, label: str, expected: Expected, facts: Facts, group: DeploymentGroup
) -> None:
    if facts.targets.value is None:
        checks.skip(because("the target groups are not known"), label)
        return
    names = frozenset(one.name for one in facts.targets.value)
    checks.require(
        group.targets == names,
        label,
        listed(group.targets) or "none",
        f"they must be {listed(names)}: correct [adopt], or {_mend(expected)}",
    )


def _listeners(
    checks: Checklist, label: str, expected: Expected, facts: Facts, group: DeploymentGroup
) -> None:
    if facts.listeners.value is None:
        checks.skip(because("the listeners are not known"), label)
        return
    listeners, adopt = facts.listeners.value, expected.adopt
    ports = expected.load_balancer.listener_port, expected.load_balancer.test_listener_port
    wrong = []
    for word, has, port, arn in (
        ("production", group.production, ports[0], adopt.production_listener),
        ("test", group.test, ports[1], adopt.test_listener),
    ):
        wanted = listener_on(listeners, port, arn)
        if not has:
            wrong.append(f"no {word} listener")
        elif wanted is None or has != {wanted.arn}:
            wrong.append(f"the {word} listener is not the one on port {port}")
    fix = "correct [adopt]" if expected.configuration.adopted_from_ecs else _mend(expected)
    checks.require(
        not wrong,
        label,
        "; ".join(wrong) or f"production {ports[0]}, test {ports[1]}",
        f"{fix}; the hook AfterAllowTestTraffic needs a test listener of its own",
    )


def _alarms(checks: Checklist, facts: Facts, group: DeploymentGroup) -> None:
    if not group.alarms:
        checks.ng("alarms", "no alarm watches the deployments", AGAIN)
        return
    if group.alarms_off and not group.hooks:
        off = "they are switched off for deployments, so they stop nothing"
        checks.ng("alarms", f"{off}: {listed(group.alarms)}", AGAIN)
        return
    if facts.alarms.value is None:
        checks.skip(facts.alarms.unknown or because("they were not looked for"), "alarms")
        return
    states = facts.alarms.value
    missing = set(group.alarms) - states.keys()
    ringing = [name for name in group.alarms if states.get(name) == "ALARM"]
    if missing:
        own = "create it, or take it out of `[alarms] own`, if it is yours; then"
        checks.ng("alarms", f"there is no {listed(missing)}", f"{own} {AGAIN}")
        return
    if group.alarms_off and not ringing:
        checks.ok("alarms", f"{listed(group.alarms)}: off until the next deployment of quorumshift")
        return
    checks.require(
        not ringing,
        "alarms",
        f"{listed(ringing)} in ALARM" if ringing else f"{len(group.alarms)}, none in ALARM",
        "repair what the alarm watches, or wait until it ends: a deployment would be rolled back "
        "at once",
    )


def _running(checks: Checklist, facts: Facts) -> None:
    """A running deployment is not a fault."""
    if facts.active.unknown:
        checks.skip(facts.active.unknown, "under way")
    else:
        running = facts.active.value
        follow = f"{running} is running: `quorumshift watch` follows it"
        checks.ok("under way", follow if running else "no deployment is running")


def _functions(checks: Checklist, expected: Expected, facts: Facts, stage: Stage) -> None:
    hooks = {name: fact for name, fact in facts.functions.items() if name in expected.hooks}
    others = {name: fact for name, fact in facts.functions.items() if name not in hooks}
    _of_kind(checks, "functions of the hooks", hooks, stage)
    _of_kind(checks, "functions of the states", others, stage)


def _of_kind(
    checks: Checklist, kind: str, functions: Mapping[str, Fact[Function]], stage: Stage
) -> None:
    missing = [name for name, fact in functions.items() if fact.absent]
    unknown = [fact.unknown for fact in functions.values() if fact.unknown]
    troubled = [
        f"{name} ({fact.value.trouble})"
        for name, fact in functions.items()
        if fact.value is not None and fact.value.trouble
    ]
    if missing and stage.deployment:
        checks.skip(stage.deployment, kind)
    elif missing:
        checks.ng(kind, f"there is no {listed(missing)}", AGAIN)
    elif troubled:
        fix = f"if it is Pending, wait; otherwise repair what the reason says, and {AGAIN}"
        checks.ng(kind, listed(troubled), fix)
    elif unknown:
        checks.skip(unknown[0], kind)
    else:
        checks.ok(kind, f"{len(functions)}, all active")


def _own_functions(checks: Checklist, functions: Mapping[str, Fact[Function]]) -> None:
    """Those that the team's own checks name."""
    for name, fact in functions.items():
        label = f"function {name}"
        missing = "it does not exist, so each deployment would be rolled back"
        found = checks.value(fact, label, missing, "create it, or correct its name in [[checks]]")
        if found is not None:
            fix = "if it is Pending, wait; otherwise repair what the reason says"
            checks.require(not found.trouble, label, found.trouble or "exists", fix)


def _machines(checks: Checklist, machines: Mapping[str, Fact[str]], stage: Stage) -> None:
    for name, fact in machines.items():
        label = f"state machine {name}"
        status = checks.value(fact, label, "it does not exist", AGAIN, stage.deployment)
        if status is not None:
            fix = f"wait until it is deleted, then {AGAIN}"
            checks.require(status == "ACTIVE", label, status, fix)
