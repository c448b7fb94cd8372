"""Declares the tables that say where new versions come from, and who may deploy them."""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.config.keys import key, keyword

_HOST = r"(?=[^/]*[.:]|localhost/)[A-Za-z0-9.-]+(?::[0-9]+)?"
_REPOSITORY = rf"{_HOST}(?:/[a-z0-9._-]+)*/(?:\*|[a-z0-9._-]+)"
_REPOSITORIES = "registry/name, or registry/* for all below, with the registry's host written out"


def _check_github(repository: str) -> None:
    if repository.endswith(".git") or repository.startswith("github.com/"):
        raise ValueError(
            f'must be <owner>/<repository>, without github.com and .git, not "{repository}"'
        )


@dataclass(frozen=True, slots=True)
class Images:
    """``[images]``: an image gets the service's secrets, so only those of its own repository are
    deployed."""

    allow: tuple[str, ...] = key((), pattern=_REPOSITORY, says=_REPOSITORIES)
    """Further repositories, such as ``docker.io/library/nginx``. Their images must be named by
    digest. An ECR repository of another account must also allow the pull in its own policy."""


@dataclass(frozen=True, slots=True)
class Build:
    """``[build]``: CodeBuild builds a commit for ``service.architecture``, within an hour, and
    tags the image with it. The ECR repository's tags must be immutable."""

    repository: str = key(
        "",
        pattern=r"|https://github\.com/[A-Za-z0-9_.-]+/[A-Za-z0-9_.-]+",
        says="https://github.com/<owner>/<repository>, or empty",
    )
    """Empty: there is no build project."""
    branch: str = key("release", pattern=r"[A-Za-z0-9_./-]{1,100}", says="the name of a branch")
    """Built when somebody starts a build by hand."""
    dockerfile: str = key("Dockerfile", pattern=r"[A-Za-z0-9_./-]{1,200}", says="a path")
    """The Dockerfile in the repository."""


@dataclass(frozen=True, slots=True)
class GitHub:
    """``[github]``: which GitHub jobs may start deployments (docs/github-actions.md)."""

    # Both values are part of the role's trust policy. So they may not contain what IAM reads as a
    # wildcard or a variable, and no character after ÿ (IAM API reference, CreateRole,
    # AssumeRolePolicyDocument).
    repository: str = key(
        "",
        pattern=r"|[A-Za-z0-9_.-]+(@[0-9]+)?/[A-Za-z0-9_.-]+(@[0-9]+)?",
        says="<owner>/<repository>, or empty",
        check=_check_github,
    )
    """As in the subject of GitHub's tokens, which may have ids: ``owner@1/name@2``. Empty: no
    role."""
    environment: str = key(
        "production",
        pattern=r"(?! )(?:(?![*?$])[ -~¡-ÿ]){1,255}(?<! )",
        says="an environment's name: up to 255 Latin letters, digits and signs, but *, ? and $",
    )
    """The environment that the job must name."""
    register: bool = keyword(False)
    """The role may also register task definitions with the tasks' roles, as the action does for a
    file. A job can then run any command with the service's secrets."""

    @property
    def subject(self) -> str:
        """The subject of the token that a job of this environment gets. GitHub keeps every
        character of the names but the colon (GitHub documentation, "OpenID Connect reference",
        example subject claims)."""
        environment = self.environment.replace(":", "%3A")
        return f"repo:{self.repository}:environment:{environment}"
