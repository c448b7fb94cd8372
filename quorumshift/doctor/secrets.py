"""Secrets, and the database that one of them leads to."""

from __future__ import annotations

from quorumshift.doctor.checks import Checklist, Group, because
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Facts
from quorumshift.doctor.stage import AGAIN, Stage


def secrets(expected: Expected, facts: Facts, stage: Stage) -> Group:
    """Whether they exist. Their values are never read."""
    checks = Checklist("secrets")
    for name, fact in facts.secrets.items():
        label = name.rpartition(":secret:")[2]
        generated = name in expected.generated_secrets
        create = f"aws secretsmanager create-secret --name {label}, or correct its name"
        fix, not_yet = (AGAIN, stage.service) if generated else (create, "")
        usable = checks.value(fact, label, "it does not exist", fix, not_yet)
        if usable is not None:
            checks.require(
                usable,
                label,
                "exists; its value was not read" if usable else "it is scheduled for deletion",
                f"aws secretsmanager restore-secret --secret-id {name}",
            )
    if not facts.secrets:
        checks.skip("the configuration names none", "secrets")
    return checks.group()


def database(expected: Expected, facts: Facts) -> Group:
    """Only the functions can reach the database, so their look at the cluster is the check."""
    checks, name = Checklist("database"), "connection"
    if expected.configuration.discovery.kind != "postgres":
        checks.skip("the functions use no database (discovery.kind)", name)
    elif facts.seen.value is not None:
        checks.ok(name, "the function Observe has read the table of servers")
    else:
        why = "only the functions can reach it, and the function Observe has not looked"
        checks.skip(because(why), name)
    return checks.group()
