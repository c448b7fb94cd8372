"""Which service can assume each role, and what the role's policies deny."""

from __future__ import annotations

from quorumshift.doctor.checks import Checklist, Fact, Group, because, listed
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Facts
from quorumshift.doctor.stage import AGAIN, Stage

TRUSTED = {
    "task": "ecs-tasks.amazonaws.com",
    "execution": "ecs-tasks.amazonaws.com",
    "deployment": "codedeploy.amazonaws.com",
}
"""Role → the service that must be able to assume it."""
_ECS = "ecs.amazonaws.com"
"""The same for the roles of deployments that ECS itself makes, and of their hooks."""
MAY = {
    "execution": "execution role may start tasks",
    "deployment": "deployments may do their work",
    "register": "roles may be passed",
}
"""Role whose policies were simulated → name of the check."""


def hook_callers(expected: Expected, facts: Facts) -> dict[str, tuple[str, list[str]]]:
    """Kind of role → its ARN, and those of our hooks that ECS calls with it. There is one,
    ``hook``, unless somebody has given a hook another role, or the service has none of ours."""
    named = facts.group.value.hook_roles if facts.group.value else ()
    calls: dict[str, list[str]] = {}
    for function, role in sorted(named, key=lambda one: one[::-1]):
        if function in expected.hooks:
            calls.setdefault(role, []).append(function)
    return {f"hook {n}" if n > 1 else "hook": one for n, one in enumerate(calls.items(), 1)}


def roles(expected: Expected, facts: Facts, stage: Stage) -> Group:
    """The group ``roles``."""
    checks = Checklist("roles")
    adopted = {"task": expected.adopt.task_role, "execution": expected.adopt.execution_role}
    callers = hook_callers(expected, facts)
    of_ecs = ("deployment", *callers) if expected.by_ecs else ()
    for kind, service in (TRUSTED | dict.fromkeys(of_ecs, _ECS)).items():
        name, not_yet = f"{kind} role", stage.deployment if kind == "deployment" else stage.service
        if kind not in facts.roles:
            checks.skip(_why(not_yet, adopted.get(kind, ""), kind), name)
            continue
        fix = f"correct [adopt], or {AGAIN}"
        role = checks.value(facts.roles[kind], name, "it does not exist", fix)
        if role is not None:
            checks.require(
                service in role.trusts,
                name,
                f"{role.name}, assumed by {listed(role.trusts) or 'nobody'}",
                f"let {service} assume it: `aws iam update-assume-role-policy`",
            )
    for kind, name in (MAY | {kind: f"{kind} role may call the hooks" for kind in callers}).items():
        _simulated(checks, name, facts.denied.get(kind), stage)
    return checks.group()


def _why(not_yet: str, adopted: str, kind: str) -> str:
    if not_yet and not adopted:
        return not_yet
    where = "what deploys the service" if kind == "deployment" else "the task definition"
    return because(f"{where} names none, or is not known")


def _simulated(
    checks: Checklist, name: str, denied: Fact[tuple[str, ...]] | None, stage: Stage
) -> None:
    if denied is None:
        why = stage.deployment or because("the role, or what it must be allowed, is not known")
        checks.skip(why, name)
    elif denied.value is None:
        checks.skip(denied.unknown or because("the role does not exist"), name)
    else:
        checks.require(
            not denied.value,
            name,
            "; ".join(denied.value) or "by its policies, as IAM simulates them",
            f"allow it in the role's policy, or {AGAIN}; a permissions boundary or the "
            "organisation may deny it too",
        )
