"""The CodeBuild project that builds the image of a commit."""

from __future__ import annotations

from urllib.parse import urlsplit

from aws_cdk import Aws, Duration, RemovalPolicy
from aws_cdk import aws_codebuild as codebuild
from aws_cdk import aws_iam as iam
from aws_cdk import aws_logs as logs
from constructs import Construct

from infra.permissions.grants import Arns, allow
from infra.permissions.roles import accept, exact_role
from quorumshift.config import Configuration
from quorumshift.config.keys import ARM64, X86_64
from quorumshift.names import Names

# The tag is the commit that was checked out. If its image exists already, nothing is built or
# pushed, so a tag never moves. If two builds run at once, the repository accepts only the first
# image, because its tags are immutable. The digest behind the tag is what gets deployed.
_DIGEST = (
    'aws ecr describe-images --repository-name "$REPOSITORY" --image-ids "imageTag=${IMAGE##*:}"'
    " --query 'imageDetails[0].imageDigest' --output text"
)
_BUILDSPEC = {
    "version": "0.2",
    "env": {"exported-variables": ["IMAGE", "IMAGE_DIGEST"]},
    "phases": {
        "pre_build": {
            "on-failure": "ABORT",
            "commands": [
                'export IMAGE="$REGISTRY/$REPOSITORY:$CODEBUILD_RESOLVED_SOURCE_VERSION"',
                "aws ecr get-login-password"
                ' | docker login --username AWS --password-stdin "$REGISTRY"',
            ],
        },
        "build": {
            "on-failure": "ABORT",
            "commands": [
                f'if {_DIGEST} 2>/dev/null; then echo "$IMAGE was built before";'
                ' else docker build --file "$DOCKERFILE" --tag "$IMAGE" . '
                f'&& {{ docker push "$IMAGE" || {_DIGEST}; }}; fi',
            ],
        },
        "post_build": {
            "on-failure": "ABORT",
            "commands": [
                f'IMAGE_DIGEST="$({_DIGEST})" && export IMAGE_DIGEST',
                'echo "image $IMAGE has the digest $IMAGE_DIGEST"',
            ],
        },
    },
}
_MACHINES = {
    X86_64: codebuild.LinuxBuildImage.STANDARD_7_0,
    ARM64: codebuild.LinuxArmBuildImage.AMAZON_LINUX_2023_STANDARD_3_0,
}
"""Architecture → build image: Docker builds for the processor that it runs on."""


def registry() -> str:
    """The ECR registry of the account."""
    return f"{Aws.ACCOUNT_ID}.dkr.ecr.{Aws.REGION}.{Aws.URL_SUFFIX}"


class ImageBuild(Construct):
    """The CodeBuild project that builds images. It is ``privileged`` because it runs Docker."""

    def __init__(
        self, scope: Construct, configuration: Configuration, names: Names, arns: Arns
    ) -> None:
        super().__init__(scope, "Build")
        owner, repository = urlsplit(configuration.build.repository).path.strip("/").split("/")
        group = f"/aws/codebuild/{names.project}"
        log_group = logs.LogGroup(
            self,
            "Logs",
            log_group_name=group,
            retention=logs.RetentionDays.ONE_MONTH,
            removal_policy=RemovalPolicy.DESTROY,
        )
        project = codebuild.Project(
            self,
            "Project",
            project_name=names.project,
            description=f"Builds the image of {names.service} from one commit",
            role=self._role(arns, group),
            source=codebuild.Source.git_hub(
                owner=owner,
                repo=repository.removesuffix(".git"),
                branch_or_ref=configuration.build.branch,
                report_build_status=False,  # without credentials, as the repository is public
            ),
            environment=codebuild.BuildEnvironment(
                build_image=_MACHINES[configuration.service.architecture], privileged=True
            ),
            environment_variables={
                name: codebuild.BuildEnvironmentVariable(value=value)
                for name, value in {
                    "REGISTRY": registry(),
                    "REPOSITORY": names.repository,
                    "DOCKERFILE": configuration.build.dockerfile,
                }.items()
            },
            build_spec=codebuild.BuildSpec.from_object(_BUILDSPEC),
            timeout=Duration.hours(1),
            grant_report_group_permissions=False,
            logging=codebuild.LoggingOptions(
                cloud_watch=codebuild.CloudWatchLoggingOptions(log_group=log_group)
            ),
        )
        accept(
            project,
            "CB4",
            "the project has no artifacts or caches to encrypt, and pushes its images to ECR",
        )

    def _role(self, arns: Arns, group: str) -> iam.IRole:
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
        statements.append(allow("ecr:GetAuthorizationToken", "*"))
        statements += [
            allow(f"logs:{verb}", arns.log_streams(group))
            for verb in ("CreateLogStream", "PutLogEvents")
        ]
        return exact_role(
            self,
            "Role",
            service="codebuild",
            description="Builds and pushes the service's image",
            source=arns.project(),
            statements=statements,
        )
