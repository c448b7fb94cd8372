"""Checks that ECS can still start the serving revision and the rollback target after an update.

All revisions share the stack's task roles, and ECS uses the execution role's current policy each
time it starts a task. Only access that the edit removes counts, so permissions that a team has
granted in some other way never block an update.
"""

import re
from collections.abc import Iterator, Sequence

from quorumshift.config import Configuration
from quorumshift.domain.request.images import (
    EcrRegistry,
    is_allowed,
    parse_container_image,
    repository_of,
)
from quorumshift.domain.text import and_list
from quorumshift.updates.model import Edit, Revision, RunningService

_ARN_SUFFIX = "(-[A-Za-z0-9]{6})?"
"""Secrets Manager appends this to a secret's name. A partial ARN omits it."""


def check_secrets(edit: Edit, service: RunningService) -> Iterator[str]:
    """Yield a refusal for each secret that's in use, and that the update would delete or make
    unreadable."""
    old, new = edit.old, edit.new
    dropped_entries = {
        old.names.secret(name): f'{variable} = "{name}"'
        for variable, name in old.service.generated_secrets.items()
        if variable not in new.service.generated_secrets
    }
    # A dropped secret survives in an environment whose stacks are protected from deletion.
    deleted = set() if old.environment.is_kept else set(dropped_entries)
    readable = _list_readable_secrets(new)
    for secret in sorted((_list_readable_secrets(old) - readable) | deleted):
        # Unless the secret is deleted, another entry may still cover it, by name or by ARN.
        remaining = set() if secret in deleted else readable
        affected_revisions = [
            revision
            for revision in service.list_revisions()
            if _find_references(revision, {secret}) - _find_references(revision, remaining)
        ]
        if not affected_revisions:
            continue
        fix = f'List "{secret}" in adopt.retired_secrets'
        if secret in dropped_entries:
            fix = f"List {dropped_entries[secret]} under [service.retired_secrets]"
        yield _format_refusal(affected_revisions, f"the secret {secret}", fix)


def _list_readable_secrets(configuration: Configuration) -> set[str]:
    """Return the name or ARN of each secret that the stack lets the execution role read."""
    adopt = configuration.adopt
    secrets = set(map(configuration.names.secret, configuration.service.generated_secrets.values()))
    # ``[adopt]`` lists the team's existing secrets. Retired ones stay readable for old revisions.
    secrets.update(adopt.secret(variable)[0] for variable in adopt.secrets)
    secrets.update(adopt.retired_secrets)
    if configuration.database.environment:
        secrets.add(configuration.database.secret)
    return secrets


def _find_references(revision: Revision, secrets: set[str]) -> set[str]:
    """Return the revision's references to any of these secrets, which are names or ARNs."""
    _, partition, _, region, account, *_ = revision.arn.split(":")
    arn_prefix = f"arn:{partition}:secretsmanager:{region}:{account}:secret:"

    def refers_to(arn: str, secret: str) -> bool:
        """Return whether a full or partial ``arn`` identifies ``secret``, a name or an ARN."""
        if secret.startswith("arn:"):
            return bool(re.fullmatch(re.escape(arn) + _ARN_SUFFIX, secret))
        return bool(re.fullmatch(re.escape(arn_prefix + secret) + _ARN_SUFFIX, arn))

    # A JSON key and a version may follow the seven parts of the ARN.
    arns = {":".join(reference.split(":")[:7]) for reference in revision.secrets}
    return {arn for arn in arns if any(refers_to(arn, secret) for secret in secrets)}


def check_images(edit: Edit, service: RunningService) -> Iterator[str]:
    """Yield a refusal for each image repository that's in use, and that the edit would disallow."""
    old, new = edit.old, edit.new
    if old.names.repository == new.names.repository and {*old.images.allow} <= {*new.images.allow}:
        return
    affected_revisions: dict[str, list[Revision]] = {}
    for revision in service.list_revisions():
        for repository in _list_allowed_repositories(revision, old) - _list_allowed_repositories(
            revision, new
        ):
            affected_revisions.setdefault(repository, []).append(revision)
    for repository, revisions in sorted(affected_revisions.items()):
        yield _format_refusal(
            revisions, "access to its image", f'List "{repository}" in images.allow'
        )


def _list_allowed_repositories(revision: Revision, configuration: Configuration) -> set[str]:
    """Return the revision's image repositories that are the service's own or match
    ``images.allow``. The check takes a full image reference, so each gets a placeholder tag."""
    region, account = revision.arn.split(":")[3:5]
    service_repository = f"{EcrRegistry(account, region).host}/{configuration.names.repository}"
    return {
        repository
        for repository in map(repository_of, revision.images)
        if repository
        and is_allowed(
            parse_container_image(f"{repository}:any"),
            service_repository,
            configuration.images.allow,
        )
    }


def check_kms_key(edit: Edit, service: RunningService) -> Iterator[str]:
    """Refuse to take the KMS key away from tasks that may have encrypted their data with it."""
    variable = edit.old.service.kms_key_variable
    if not variable or edit.new.service.kms_key_variable:
        return
    # Any variable counts, because the setting may have been renamed since the last deployment.
    names = [revision.name for revision in service.list_revisions() if revision.kms_variables]
    if names:
        yield (
            f"The tasks of {and_list(names)} would lose the KMS key that may protect their data. "
            f'Set service.kms_key_variable back to "{variable}".'
        )


def _format_refusal(revisions: Sequence[Revision], requirement: str, fix: str) -> str:
    names = " or ".join(revision.name for revision in revisions)
    return (
        f"ECS could not start {names} without {requirement}. {fix} until neither the serving "
        "revision nor the rollback target uses it."
    )
