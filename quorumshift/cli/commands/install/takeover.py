"""Keeps ``install`` from taking over the stacks of another service that has the same name.

This only guesses, and so is only for a file and stacks that both have no ``service.id``.
"""

from pathlib import Path

from quorumshift.cli.service import Service
from quorumshift.cli.stored_configuration import find_stored_configuration, read_deployment_stack
from quorumshift.config import Configuration
from quorumshift.config.folders import find_root
from quorumshift.domain.errors import InvalidRequest


def refuse_takeover(service: Service) -> None:
    """Raise ``InvalidRequest`` if the installed stacks build another program than the file does."""
    written, file = service.configuration, service.options.config
    if written.build.repository and not written.service.id:
        stack = read_deployment_stack(lambda: service.account, service.names)
        installed = find_stored_configuration(stack, of_any_mode=True)
        if (
            installed
            and not installed.service.id
            and (reason := explain_takeover(installed, written, file))
        ):
            raise InvalidRequest(reason)


def explain_takeover(installed: Configuration, written: Configuration, file: Path) -> str:
    """Return why the file seems to describe another service, or an empty string. A Dockerfile that
    has moved is no longer in its old place, so that edit needs no override."""
    old, new, root = installed.build, written.build, find_root(file.parent.resolve())
    old_file, new_file = root / old.dockerfile, root / new.dockerfile
    if old.repository.lower() != new.repository.lower():
        key, old_value, new_value = "build.repository", old.repository, new.repository
    elif old_file.resolve() != new_file.resolve() and old_file.exists():
        key, old_value, new_value = "build.dockerfile", old.dockerfile, new.dockerfile
    else:
        return ""
    forced = {*installed.environment.force_changes} ^ {*written.environment.force_changes}
    if not old.repository or key in forced:
        return ""
    return (
        f"the stacks of {written.service.name} build {old_value}, but {file} builds {new_value}. "
        "If this is another service, give it a different service.name. If it's the same service, "
        f'add "{key}" to environment.force_changes, or remove that entry if it has one'
    )
