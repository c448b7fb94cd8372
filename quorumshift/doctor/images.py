"""Checks the ECR repository, the service's images and the CodeBuild project.

The *first image* is the one that a new service starts with (``service.image_tag``), and the *live
image* is the one that the service runs now. ``expected.in_place`` means that quorumshift only
guards the service, which its owner deploys. Several failures are then only warnings.

An *adopted* service existed before quorumshift's stacks. The *scheduled canary* periodically
redeploys the current revision. ``build.repository`` is the source code that CodeBuild builds.

In a query, ``aws("ecs")`` returns a client, and ``aws[query]`` another query's result, as
``facts[query]`` does in a check. A result has a ``value``, is ``absent``, or has the reason why
it's ``unknown``.

``pending.service`` and ``pending.deployment`` hold a reason to skip a check if that CloudFormation
stack doesn't exist yet. ``checks.require_value`` returns a result's value, or else records a FAIL
(a SKIP if the result is unknown or there is a reason to skip) and returns ``None``.
``expected.why_new(setting)`` returns a reason to skip if the next stack update changes that
setting.
"""

import contextlib
from dataclasses import dataclass
from pathlib import Path

from quorumshift import registry
from quorumshift.config.folders import find_build_root
from quorumshift.config.keys import ARM64, X86_64
from quorumshift.doctor.checks import (
    CREATED_BY_INSTALL,
    Checklist,
    PendingStacks,
    Unknown,
    because,
    check,
)
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, query
from quorumshift.doctor.resource_types import PROJECT, describe_resource
from quorumshift.doctor.service import read_definition, read_service
from quorumshift.domain.ecs.services import ON_DEMAND, SPOT
from quorumshift.domain.ecs.task_definitions import Definition
from quorumshift.domain.errors import InvalidConfiguration, InvalidRequest
from quorumshift.domain.request.images import (
    digest_of,
    is_allowed,
    is_archived,
    is_in_own_repository,
    is_mutable,
    normalize_repository,
    parse_container_image,
    parse_ecr_host,
    repository_of,
    with_default_tag,
)

_NO_REPOSITORY = "RepositoryNotFoundException"
_LIVE_IMAGE_CHECK = "image that serves"
_ALLOWED_IMAGE_CHECK = "image is allowed"


@dataclass(frozen=True, slots=True)
class Repository:
    """An ECR repository. ``immutable``: a tag always means the same image, unless it matches one of
    the patterns in ``excepted``."""

    immutable: bool
    uri: str
    excepted: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Project:
    """A CodeBuild project: the URL of its repository, and its machines' CPU architecture."""

    source: str
    architecture: str = X86_64


@query("ecr:DescribeRepositories", absent=[_NO_REPOSITORY])
def read_repository(aws: Aws) -> Repository:
    """Read the service's own ECR repository and its tag mutability."""
    names = [aws.expected.names.repository]
    (description,) = aws("ecr").describe_repositories(repositoryNames=names)["repositories"]
    mutability = str(description.get("imageTagMutability") or "MUTABLE")
    excepted = tuple(
        exclusion["filter"]
        for exclusion in description.get("imageTagMutabilityExclusionFilters") or ()
    )
    return Repository(
        mutability.startswith("IMMUTABLE"), str(description["repositoryUri"]), excepted
    )


@query("ecr:DescribeImages", absent=["ImageNotFoundException", _NO_REPOSITORY])
def read_first_image(aws: Aws) -> str | None:
    """Read the digest of the image that a new service starts with."""
    return _fetch_digest(aws, aws.expected.names.repository, aws.expected.service.image_tag)


@query("ecr:DescribeImages", absent=["ImageNotFoundException", _NO_REPOSITORY], per_service=True)
def read_live_image(aws: Aws) -> str | None:
    """Read the live image's digest. The result is unknown unless the image is in ECR in this
    region, in any account."""
    definition = aws[read_definition].value
    if definition is None:
        return None
    image = _get_live_image(aws.expected, definition)
    with contextlib.suppress(InvalidRequest):
        reference = parse_container_image(image)
        ecr_registry = parse_ecr_host(reference.registry)
        if ecr_registry is not None and ecr_registry.region == aws.region:
            return _fetch_digest(
                aws,
                reference.name,
                reference.digest or reference.tag,
                registryId=ecr_registry.account,
            )
    raise Unknown(because("the image isn't hosted in ECR in this region"))


def _get_live_image(expected: Expected, definition: Definition | None) -> str:
    """Return the image of the container that deployments update, or an empty string if that
    container isn't found."""
    container = definition.find_container(*expected.containers) if definition else None
    return container.image if container else ""


def _fetch_digest(
    aws: Aws, repository: str, tag_or_digest: str, **request_options: str
) -> str | None:
    """Read an image's digest from ECR. Return ``None`` if the image isn't listed, or is archived
    and so can't be pulled."""
    image_id = {"imageDigest" if tag_or_digest.startswith("sha256:") else "imageTag": tag_or_digest}
    response = aws("ecr").describe_images(
        repositoryName=repository, imageIds=[image_id], **request_options
    )
    details = response["imageDetails"]
    if not details or is_archived(str(details[0].get("imageStatus") or "")):
        return None
    return str(details[0]["imageDigest"])


@query("codebuild:BatchGetProjects")
def read_project(aws: Aws) -> Project | None:
    """Read the build project, if one is configured."""
    if not aws.expected.configuration.build.repository:
        return None
    if (project := describe_resource(aws, PROJECT, aws.expected.names.project)) is None:
        return None
    is_arm = project.get("environment", {}).get("type", "").startswith("ARM_")
    return Project(str(project["source"].get("location") or ""), ARM64 if is_arm else X86_64)


@check("images")
def check_images(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that the service's ECR repository exists and has immutable tags, and that the first and
    live images are available.

    An adopted service needs no repository of its own if its images come from one in
    ``images.allow``.
    """
    name = expected.names.repository
    tag = expected.service.image_tag
    fix = f"aws ecr create-repository --repository-name {name} --image-tag-mutability IMMUTABLE"
    if facts[read_repository].absent and _is_own_repository_optional(expected, facts):
        checks.not_applicable(
            "images come from the repositories in [images] allow", "repository", "tags"
        )
        _check_live_image(checks, expected, facts, own_repository_uri="")
        return
    if facts[read_repository].absent and (
        source_repository := _get_adopted_repository(expected, facts)
    ):
        allow_advice = f'set [images] allow = ["{source_repository}"]'
        fix = (
            f"the running image comes from {source_repository}. Either {allow_advice}, or run "
            f"`{fix}`"
        )
        # Guarding the owner's deployments needs no repository, unless CodeBuild pushes to it.
        if expected.in_place and not expected.configuration.build.repository:
            checks.warn(
                "repository",
                f"ECR repository {name} not found, so `deploy` and `rollback` won't run",
                fix,
            )
            return
    is_new_service = not expected.adopt.service and facts[read_service].value is None
    if facts[read_repository].absent and is_new_service:
        checks.skip(CREATED_BY_INSTALL, "repository", "tags")
        _check_can_build_first_image(checks, expected, f"create the repository with `{fix}`, and ")
        return
    is_new_build = expected.configuration.build.repository and (
        pending.deployment or expected.why_new(lambda config: config.build.repository)
    )
    own_repository = checks.require_value(
        facts[read_repository],
        "repository",
        f"ECR repository {name} not found",
        fix,
        CREATED_BY_INSTALL if is_new_build else "",
    )
    if own_repository is None:
        reason = because("the ECR repository is missing or unreadable")
        checks.skip(reason, "tags", "first image", _LIVE_IMAGE_CHECK, _ALLOWED_IMAGE_CHECK)
        return
    checks.ok("repository", own_repository.uri)
    _check_tag_immutability(checks, expected, facts, own_repository)
    if facts[read_first_image].absent and facts[read_service].value is not None:
        reason = (
            f"tag {tag} (service.image_tag) no longer exists, but is only needed to create a new "
            "stack"
        )
        checks.not_applicable(reason, "first image")
    elif facts[read_first_image].absent:
        _check_can_build_first_image(checks, expected)
    elif digest := facts[read_first_image].value:
        checks.ok("first image", f"{tag} is {digest}")
    else:
        checks.skip(facts[read_first_image].unknown, "first image")
    _check_live_image(checks, expected, facts, own_repository.uri)


def _check_can_build_first_image(
    checks: Checklist, expected: Expected, before_pushing: str = ""
) -> None:
    """Check that there's a Dockerfile from which ``install`` can build the missing first image."""
    build, file = expected.configuration.build, Path(expected.file)
    dockerfile = Path(build.dockerfile)
    with contextlib.suppress(InvalidConfiguration):  # the configuration came from a stack
        dockerfile = find_build_root(file, build) / dockerfile
    if dockerfile.is_file():
        checks.skip(CREATED_BY_INSTALL, "first image")
        return
    image = f"{expected.names.repository}:{expected.service.image_tag}"
    checks.fail(
        "first image",
        f"ECR has no image {image}, and there's no {dockerfile} to build it from",
        f"add that file, or set build.dockerfile. To use an image of your own, {before_pushing}"
        f"push it as {image}",
    )


def _check_tag_immutability(
    checks: Checklist, expected: Expected, facts: Facts, own_repository: Repository
) -> None:
    """Check that a push can't overwrite the live image, or the first image if nothing runs yet.

    The repository must be immutable, with no exception for the image's tag. Exceptions don't matter
    for an image that is pinned by digest or comes from another repository.
    """
    image = _get_live_image(expected, facts[read_definition].value)
    tag = expected.service.image_tag
    if image:
        is_in_own_repository = repository_of(image) == repository_of(own_repository.uri)
        tag = (
            with_default_tag(image).rpartition(":")[2]
            if is_in_own_repository and not digest_of(image)
            else ""
        )
    # Assume an immutable repository here, to test only whether the tag matches an exception.
    is_tag_excepted = bool(tag) and is_mutable(
        tag, "IMMUTABLE_WITH_EXCLUSION", own_repository.excepted
    )
    finding = (
        f"immutable, except for {tag}, which the service runs" if is_tag_excepted else "immutable"
    )
    checks.require_or_warn(
        own_repository.immutable and not is_tag_excepted,
        "tags",
        finding if own_repository.immutable else "mutable",
        f"run `aws ecr put-image-tag-mutability --repository-name {expected.names.repository} "
        "--image-tag-mutability IMMUTABLE` so that tags can't be overwritten",
        lenient=expected.in_place and not expected.configuration.build.repository,
    )


def _get_adopted_repository(expected: Expected, facts: Facts) -> str:
    """Return the live image's repository, or an empty string if the service isn't adopted or its
    image is unknown."""
    image = _get_live_image(expected, facts[read_definition].value)
    return repository_of(image) if expected.adopt.service else ""


def _is_own_repository_optional(expected: Expected, facts: Facts) -> bool:
    """Whether the service is adopted, builds no images, and runs an image from a repository in
    ``images.allow``."""
    configuration = expected.configuration
    source_repository = _get_adopted_repository(expected, facts)
    if not source_repository or configuration.build.repository:
        return False
    # Only the repository matters, so the tag is a placeholder.
    return is_allowed(
        parse_container_image(f"{source_repository}:any"),
        own_uri="",
        allow=configuration.images.allow,
    )


def _check_live_image(
    checks: Checklist, expected: Expected, facts: Facts, own_repository_uri: str
) -> None:
    """Check that the live image can still be pulled, and may be deployed again."""
    if facts[read_definition].value is None:
        reason = because("the current task definition is missing or unreadable")
        checks.skip(reason, _LIVE_IMAGE_CHECK, _ALLOWED_IMAGE_CHECK)
    else:
        fix = (
            "push the image again, or deploy a different one. Until then, ECS can't replace a "
            "stopped task"
        )
        missing = "the running image is archived or missing from its repository"
        digest = checks.require_value(facts[read_live_image], _LIVE_IMAGE_CHECK, missing, fix)
        if digest is not None:
            checks.ok(_LIVE_IMAGE_CHECK, digest)
        _check_image_allowed(checks, expected, facts[read_definition].required, own_repository_uri)


def _check_image_allowed(
    checks: Checklist, expected: Expected, definition: Definition, own_repository_uri: str
) -> None:
    """Check that the live image may be deployed again, as a rollback or the scheduled canary would
    do.

    The image's repository must be allowed. Unless the engine accepts any tag, the image must also
    have a digest, or be in the service's own repository, where quorumshift can resolve its tag.
    """
    if not (image := _get_live_image(expected, definition)):
        checks.skip(
            because(f"the task definition has no container named {expected.service.container}"),
            _ALLOWED_IMAGE_CHECK,
        )
        return
    pin_advice = "register and deploy a revision that pins the image by digest (@sha256:…)"
    accepts_any_tag = registry.engine(expected.configuration.deployment.engine).takes_any_tag
    try:
        reference = parse_container_image(with_default_tag(image) if accepts_any_tag else image)
    except InvalidRequest as error:
        checks.require_or_warn(
            False, _ALLOWED_IMAGE_CHECK, str(error), pin_advice, lenient=expected.in_place
        )
        return
    source_repository = normalize_repository(reference)
    is_resolvable = (
        accepts_any_tag
        or bool(reference.digest)
        or is_in_own_repository(reference, own_repository_uri)
    )
    if not is_allowed(reference, own_repository_uri, expected.configuration.images.allow):
        finding = (
            f"{source_repository} isn't an allowed repository, so the running image can't be "
            "redeployed, even by the scheduled canary or `quorumshift rollback`"
        )
        fix = (
            f'set [images] allow = ["{source_repository}"] in {expected.file} and {checks.redeploy}'
        )
        if not is_resolvable:
            fix += f". Then {pin_advice}"
        checks.require_or_warn(False, _ALLOWED_IMAGE_CHECK, finding, fix, lenient=expected.in_place)
    else:
        finding = f"the image comes from {source_repository}"
        if not is_resolvable:
            finding += ", where quorumshift can't resolve its tag to a digest"
        checks.require(is_resolvable, _ALLOWED_IMAGE_CHECK, finding, pin_advice)


@check("build")
def check_build(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that the CodeBuild project builds the configured source repository. Skip the check if
    the next stack update changes the project."""
    configured_source = expected.configuration.build.repository
    project = expected.names.project
    if not configured_source:
        checks.not_applicable("build.repository is not set", "project")
        return
    if reason := expected.why_new(lambda config: (config.build.repository, config.names.project)):
        checks.skip(reason, "project")
        return
    missing = f"CodeBuild project {project} not found"
    fix = checks.advise_if_missing()
    deployed_project = checks.require_value(
        facts[read_project], "project", missing, fix, pending.deployment, (PROJECT, project)
    )
    if deployed_project is not None:
        checks.require(
            deployed_project.source.removesuffix(".git") == configured_source.removesuffix(".git"),
            "project",
            f"{project} builds {deployed_project.source or 'nothing'}",
            f"correct build.repository (currently {configured_source}), or {checks.redeploy}",
        )


@check("build")
def check_architecture(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Check that the service's tasks can run the images that CodeBuild builds."""
    if not expected.configuration.build.repository:
        return
    name = "CPU architecture"
    definition = facts[read_definition].value
    if definition is None:
        checks.skip(because("the current task definition is missing or unreadable"), name)
        return
    task_arch = definition.architecture
    if not task_arch and _runs_on_fargate(facts):
        task_arch = X86_64  # Fargate's default
    configured_arch = expected.service.architecture
    project = facts[read_project].value
    is_changing = expected.why_new(lambda config: config.service.architecture)
    # If the stack has yet to create or update the project, check what it will build then.
    build_arch = project.architecture if project and not is_changing else configured_arch
    if not task_arch:
        finding = (
            f"{definition.short_name} has no runtimePlatform, and CodeBuild builds for {build_arch}"
        )
        checks.warn(
            name, finding, "check that service.architecture matches your container instances"
        )
    elif configured_arch != task_arch:
        finding = f"the tasks run on {task_arch}, but service.architecture is {configured_arch}"
        fix = f'set service.architecture = "{task_arch}" in {expected.file} and {checks.redeploy}'
        if expected.adopt.service:
            checks.fail(name, finding, fix)
        else:  # the key also sets the tasks' architecture, so this may be a planned move
            checks.warn(
                name, finding, f"unless you are moving the tasks to {configured_arch}, {fix}"
            )
    else:
        finding = f"the tasks run on {task_arch}, and CodeBuild builds for {build_arch}"
        checks.require(build_arch == task_arch, name, finding, checks.redeploy)


def _runs_on_fargate(facts: Facts) -> bool:
    service = facts[read_service].value
    if service is None:
        return False
    providers = {*service.providers, *(service.primary.providers if service.primary else ())}
    return service.launch_type == "FARGATE" or bool(providers & {ON_DEMAND, SPOT})
