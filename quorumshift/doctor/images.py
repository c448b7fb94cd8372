"""The image repository, the images that are needed, and the build project."""

from __future__ import annotations

from quorumshift.doctor.checks import Checklist, Group, because
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Definition, Facts
from quorumshift.doctor.stage import AGAIN, Stage
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.images import (
    as_pulled,
    is_allowed,
    is_own,
    repository,
    repository_of,
)

_LIVE, _ALLOWED = "image that serves", "image is allowed"


def images(expected: Expected, facts: Facts) -> Group:
    """The group ``images``."""
    checks = Checklist("images")
    name, tag = expected.names.repository, expected.service.image_tag
    fix = f"aws ecr create-repository --repository-name {name} --image-tag-mutability IMMUTABLE"
    if facts.repository.absent and _needs_none(expected, facts):
        checks.skip(because("the images come from [images] allow"), "repository", "tags")
        _live(checks, expected, facts, "")
        return checks.group()
    if facts.repository.absent and (where := _source(expected, facts)):
        fix = f'the image that serves is from {where}: set [images] allow = ["{where}"], or {fix}'
    found = checks.value(facts.repository, "repository", f"there is no {name}", fix)
    if found is None:
        why = because("the repository is not known")
        checks.skip(why, "tags", "first image", _LIVE, _ALLOWED)
        return checks.group()
    checks.ok("repository", found.uri)
    checks.require(
        found.immutable,
        "tags",
        "immutable" if found.immutable else "mutable",
        f"aws ecr put-image-tag-mutability --repository-name {name} "
        "--image-tag-mutability IMMUTABLE; otherwise a tag may mean another image tomorrow",
    )
    if facts.first_image.absent and facts.service.value is not None:
        why = f"{tag} is gone (service.image_tag), but only a new stack needs it"
        checks.skip(why, "first image")
    else:
        fix = f"push {found.uri}:{tag}, or correct service.image_tag"
        digest = checks.value(facts.first_image, "first image", f"there is no tag {tag}", fix)
        if digest is not None:
            checks.ok("first image", f"{tag} is {digest}")
    _live(checks, expected, facts, found.uri)
    return checks.group()


def _source(expected: Expected, facts: Facts) -> str:
    """The repository of the image that serves an adopted service; empty: not known."""
    containers = facts.definition.value.containers if facts.definition.value else ()
    images = (one.image for one in containers if one.name == expected.service.container)
    return repository_of(next(images, "")) if expected.adopt.service else ""


def _needs_none(expected: Expected, facts: Facts) -> bool:
    """Whether the service does without a repository of its own."""
    described, where = expected.configuration, _source(expected, facts)
    if not where or described.build.repository:
        return False
    return is_allowed(as_pulled(f"{where}:any"), "", described.images.allow)


def _live(checks: Checklist, expected: Expected, facts: Facts, own: str) -> None:
    if facts.definition.value is None:
        why = because("no task definition serves, or it could not be read")
        checks.skip(why, _LIVE, _ALLOWED)
    else:
        fix = "push it again, or deploy another image: ECS could not replace a task that stops"
        missing = "it is not in the repository, or it is archived"
        digest = checks.value(facts.live_image, _LIVE, missing, fix)
        if digest is not None:
            checks.ok(_LIVE, digest)
        _allowed(checks, expected, facts.definition.value, own)


def _allowed(checks: Checklist, expected: Expected, definition: Definition, own: str) -> None:
    """Whether the image that serves may be deployed again, as the canary or a rollback does."""
    container = expected.service.container
    image = next((one.image for one in definition.containers if one.name == container), None)
    if image is None:
        checks.skip(because(f"there is no container {container}"), _ALLOWED)
        return
    pin = "register and deploy a revision that names the image with its digest, @sha256:…"
    try:
        asked = as_pulled(image)
    except InvalidRequest as error:
        checks.ng(_ALLOWED, str(error), pin)
        return
    where, pinned = repository(asked), bool(asked.digest) or is_own(asked, own)
    if not is_allowed(asked, own, expected.configuration.images.allow):
        seen = (
            f"it is from {where}, so a deployment of the same image is refused, also by the canary "
            "and by `quorumshift rollback`"
        )
        fix = f'set [images] allow = ["{where}"] in {expected.file} and deploy the stack'
        checks.ng(_ALLOWED, seen, fix if pinned else f"{fix}; then {pin}")
    else:
        seen = f"it is from {where}" + ("" if pinned else ", where its tag cannot be looked up")
        checks.require(pinned, _ALLOWED, seen, pin)


def build(expected: Expected, facts: Facts, stage: Stage) -> Group:
    """The project that builds images."""
    checks = Checklist("build")
    wanted, project = expected.configuration.build.repository, expected.names.project
    if not wanted:
        checks.skip("nothing is built: [build] names no repository", "project")
        return checks.group()
    missing = f"there is no {project}"
    source = checks.value(facts.project, "project", missing, AGAIN, stage.deployment)
    if source is not None:
        checks.require(
            source.removesuffix(".git") == wanted.removesuffix(".git"),
            "project",
            f"{project} builds {source or 'nothing'}",
            f"build.repository is {wanted}: correct it, or {AGAIN}",
        )
    return checks.group()
