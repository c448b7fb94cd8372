"""The CodeBuild project that builds the image of a commit, or the first image."""

from typing import Any, cast
from urllib.parse import urlsplit

from aws_cdk import Aws, Duration, RemovalPolicy
from aws_cdk import aws_codebuild as codebuild
from aws_cdk import aws_logs as logs
from constructs import Construct

from quorumshift.config import Configuration
from quorumshift.config.deployment import Build
from quorumshift.config.keys import ARM64, X86_64
from quorumshift.install.assembly import FIRST_IMAGE_SOURCE
from quorumshift.names import Names

from ..permissions.actions import PULL_IMAGES
from ..permissions.grants import Arns, allow, joined, to_decrypt
from ..permissions.roles import accept, exact_role
from .buildspec import make_buildspec

_BUILD_IMAGES = {
    X86_64: codebuild.LinuxBuildImage.STANDARD_7_0,
    ARM64: codebuild.LinuxArmBuildImage.AMAZON_LINUX_2023_STANDARD_3_0,
}
"""Architecture → build image: Docker builds for the processor that it runs on."""
_COMPUTE_TYPES = {
    "small": codebuild.ComputeType.SMALL,
    "medium": codebuild.ComputeType.MEDIUM,
    "large": codebuild.ComputeType.LARGE,
    "xlarge": codebuild.ComputeType.X_LARGE,
    "2xlarge": codebuild.ComputeType.X2_LARGE,
}
_LOG_IN_ACTIONS = (
    "ecr:GetAuthorizationToken",
    # ECR Public needs both of these (its user guide, "Registry authentication").
    "ecr-public:GetAuthorizationToken",
    "sts:GetServiceBearerToken",
)


def format_registry_host() -> str:
    """Return the hostname of the ECR registry in the stack's account and region."""
    return f"{Aws.ACCOUNT_ID}.dkr.ecr.{Aws.REGION}.{Aws.URL_SUFFIX}"


class ImageBuild(Construct):
    """The CodeBuild project that builds images. It is ``privileged`` because it runs Docker.

    With ``source_bucket``, it builds the first image from the files that ``install`` uploads there,
    and pushes it as ``tag``.
    """

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        names: Names,
        arns: Arns,
        source_bucket: str = "",
        tag: str = "",
    ) -> None:
        super().__init__(scope, "Build")
        build = configuration.build
        allowed_repositories = configuration.images.allow
        architecture = configuration.service.architecture
        name = names.first_image if source_bucket else names.project
        log_group_name = f"/aws/codebuild/{name}"
        variables = {"REGISTRY": format_registry_host(), "REPOSITORY": names.repository}
        statements = _list_statements(arns, log_group_name, build, allowed_repositories)
        if source_bucket:
            source = None
            variables["SOURCE"] = f"s3://{source_bucket}/{FIRST_IMAGE_SOURCE}"
            variables["TAG"] = tag
            statements.append(
                allow("s3:GetObject", arns.bucket(f"{source_bucket}/{FIRST_IMAGE_SOURCE}"))
            )
            if key := configuration.environment.upload_key:
                statements.append(allow("kms:Decrypt", key))
        else:
            source = _build_github_source(build)
        log_group = logs.LogGroup(
            self,
            "Logs",
            log_group_name=log_group_name,
            retention=logs.RetentionDays.ONE_MONTH,
            removal_policy=RemovalPolicy.DESTROY,
        )
        project = codebuild.Project(
            self,
            "Project",
            project_name=name,
            description=f"Builds the image of {names.service} from "
            + ("local files" if source_bucket else "one commit"),
            role=exact_role(
                self,
                "Role",
                service="codebuild",
                description="Builds and pushes the service's image",
                source=arns.of("codebuild", "project", name),
                statements=statements,
            ),
            source=source,
            environment=codebuild.BuildEnvironment(
                build_image=_BUILD_IMAGES[architecture],
                compute_type=_COMPUTE_TYPES.get(build.size),  # None: the build image's default
                privileged=True,
            ),
            environment_variables={
                variable: codebuild.BuildEnvironmentVariable(value=value)
                for variable, value in variables.items()
            },
            build_spec=codebuild.BuildSpec.from_object(
                make_buildspec(build, architecture, allowed_repositories, is_first=source is None)
            ),
            timeout=Duration.hours(1),
            grant_report_group_permissions=False,
            logging=codebuild.LoggingOptions(
                cloud_watch=codebuild.CloudWatchLoggingOptions(log_group=log_group)
            ),
        )
        if source and build.connection:  # the CDK has no property for it (aws/aws-cdk#31236)
            resource = cast("codebuild.CfnProject", project.node.default_child)
            auth = {"Type": "CODECONNECTIONS", "Resource": build.connection}
            resource.add_property_override("Source.Auth", auth)
        accept(  # suppresses a cdk-nag rule
            project,
            "CB4",
            "the project has no artifacts or caches to encrypt, and pushes its images to ECR",
        )


def _build_github_source(build: Build) -> codebuild.ISource:
    # ``build.repository`` is https://github.com/<owner>/<repository>.
    owner, repository = urlsplit(build.repository).path.strip("/").split("/")
    return codebuild.Source.git_hub(
        owner=owner,
        repo=repository.removesuffix(".git"),
        branch_or_ref=build.branch,
        fetch_submodules=build.submodules or None,
        report_build_status=False,  # it would need write access to the repository
    )


def _list_statements(
    arns: Arns, log_group_name: str, build: Build, allowed_repositories: tuple[str, ...]
) -> list[dict[str, Any]]:
    """Return the statements for pushing the image, pulling base images, writing the build's log,
    and using the GitHub connection and Docker Hub secret if they're configured."""
    statements = [
        allow(f"ecr:{verb}", arns.repository())
        for verb in (
            "BatchCheckLayerAvailability",
            "BatchGetImage",
            "CompleteLayerUpload",
            "DescribeImages",
            "GetDownloadUrlForLayer",
            "InitiateLayerUpload",
            "PutImage",
            "UploadLayerPart",
        )
    ]
    if base_images := arns.allowed_repositories(allowed_repositories):
        # Merged into one statement, because IAM limits the size of a role's policies.
        statements += joined(allow(action, *base_images) for action in PULL_IMAGES)
    statements += [allow(action, "*") for action in _LOG_IN_ACTIONS]
    statements += [
        allow(f"logs:{verb}", arns.log_streams(log_group_name))
        for verb in ("CreateLogStream", "PutLogEvents")
    ]
    statements += [allow(action, build.connection) for action in build.connection_actions]
    if build.docker_hub_secret:
        secret = arns.secret(build.docker_hub_secret)
        statements += [allow("secretsmanager:GetSecretValue", secret), to_decrypt(secret)]
    return statements
