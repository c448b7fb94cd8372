"""Connects a command to the operator's AWS account, and turns each error into one line."""

import contextlib
import os
import shlex
from collections.abc import Iterator
from typing import NoReturn

import botocore.exceptions
import botocore.session
from botocore.config import Config

from quorumshift.adapters.aws.client import (
    Client,
    aws_error_code,
    aws_error_message,
    explain_organization_denial,
    find_denied_action,
)
from quorumshift.domain.errors import InvalidRequest, ObservationFailed, QuorumshiftError
from quorumshift.names import Names

MAX_QUOTED_CHARACTERS = 600
INVOKE_TIMEOUT_SECONDS = 75
"""A read timeout above the run time of any function that a command invokes (under a minute)."""
_CONFIG = Config(retries={"mode": "standard", "total_max_attempts": 3}, connect_timeout=3)
_BULK_CONFIG = _CONFIG.merge(Config(retries={"mode": "adaptive", "total_max_attempts": 10}))
NOT_FOUND_CODES = (
    "ApplicationDoesNotExistException",
    "ClusterNotFoundException",
    "DeploymentGroupDoesNotExistException",
    "ResourceNotFoundException",
    "StateMachineDoesNotExist",
)
_SSO_ERRORS = (
    botocore.exceptions.SSOTokenLoadError,
    botocore.exceptions.TokenRetrievalError,
    botocore.exceptions.UnauthorizedSSOTokenError,
)
"""botocore raises these if the IAM Identity Center token is missing, has expired or was revoked."""


class Account:
    """The AWS session selected by the command's options, the environment and the AWS config
    files."""

    def __init__(self, names: Names, region: str | None, profile: str | None) -> None:
        """``region``, ``profile``: ``None`` means what the environment and AWS's own files say.
        The region is the first of ``region``, ``AWS_REGION``, ``AWS_DEFAULT_REGION`` and the
        profile's, as in version 2 of the AWS CLI. botocore does not read ``AWS_REGION``.

        Raises ``ObservationFailed``.
        """
        self._names = names
        self._profile = profile
        candidates = (region, os.environ.get("AWS_REGION"), os.environ.get("AWS_DEFAULT_REGION"))
        with readable_errors(names):
            self._session = botocore.session.Session(profile=profile)
            self._region = next(
                filter(None, ((candidate or "").strip() for candidate in candidates)), None
            )
            self._region = self._region or self._session.get_scoped_config().get("region")
            # Also for the clients that botocore makes itself, to assume a role or renew a login.
            self._session.set_config_variable("region", self._region)

    def client(
        self, service: str, read_seconds: int = INVOKE_TIMEOUT_SECONDS, *, bulk: bool = False
    ) -> Client:
        """Create a client with a read timeout of ``read_seconds``. Raises ``ObservationFailed``.

        A ``bulk`` client slows down when AWS throttles it, and retries for longer.
        """
        config = (_BULK_CONFIG if bulk else _CONFIG).merge(Config(read_timeout=read_seconds))
        with readable_errors(self._names):
            sdk_client = self._session.create_client(
                service, region_name=self._region, config=config
            )
        return Client(lambda: sdk_client)

    @property
    def region(self) -> str:
        """The name of the AWS region in use."""
        return self._region or ""

    @property
    def id(self) -> str:
        """The account's id. Raises ``ObservationFailed``."""
        return self.arn(service="", resource="").split(":")[4]

    def command(self, operation: str, *values: str) -> str:
        """Return an AWS CLI command for this account and region. Only ``values`` are quoted."""
        return f"aws {operation} {shlex.join([*values, *cli_options(self.region, self._profile)])}"

    def repository(self, name: str) -> str:
        """The URI of an ECR repository of this account and region. Raises ``ObservationFailed``."""
        _, partition, _, region, account, *_ = self.arn("ecr", "").split(":")
        suffix = ".cn" if partition == "aws-cn" else ""
        return f"{account}.dkr.ecr.{region}.amazonaws.com{suffix}/{name}"

    def arn(self, service: str, resource: str) -> str:
        """The ARN of a resource of this account and region. Raises ``ObservationFailed``."""
        with readable_errors(self._names):
            caller = str(self.client("sts").get_caller_identity()["Arn"]).split(":")
        partition, account = caller[1], caller[4]
        return f"arn:{partition}:{service}:{self.region}:{account}:{resource}"


def cli_options(region: str, profile: str | None) -> list[str]:
    """Return the AWS CLI's options that select this region and profile."""
    return ["--region", region, *(["--profile", profile] if profile else [])]


@contextlib.contextmanager
def readable_errors(names: Names) -> Iterator[None]:
    """Turn every error of AWS, of its client and of our adapters into an ``ObservationFailed`` of
    one line. The operator's own mistakes, ``InvalidRequest``, pass unchanged."""
    try:
        yield
    except InvalidRequest:
        raise
    except QuorumshiftError as error:
        raise ObservationFailed(one_line(error)) from error
    except botocore.exceptions.ClientError as error:
        _raise_readable_error(error, names)
    except botocore.exceptions.NoCredentialsError as error:
        raise ObservationFailed(
            "no AWS credentials found. Pass --profile or set AWS_PROFILE. For a rehearsal, export "
            "the variables that `quorumshift rehearse --keep` prints"
        ) from error
    except botocore.exceptions.ConfigParseError as error:
        raise ObservationFailed(
            f"{one_line(error)}. Save the file as UTF-8 without a byte-order mark (the AWS SDK "
            "cannot read UTF-16), and remove any duplicate profiles or keys"
        ) from error
    except botocore.exceptions.NoRegionError as error:
        raise ObservationFailed("no AWS region is set; pass --region or set AWS_REGION") from error
    except botocore.exceptions.LoginError as error:
        raise ObservationFailed(
            f"the profile's login session is not valid: {one_line(error)}; run `aws login` again"
        ) from error
    except _SSO_ERRORS as error:
        raise ObservationFailed(
            f"your SSO login is missing or has expired ({one_line(error).rstrip('.')}). Run "
            "`aws sso login`, with the same --profile if you passed one"
        ) from error
    # ValueError: an AWS_ENDPOINT_URL that is not a URL
    except (botocore.exceptions.BotoCoreError, ValueError) as error:
        raise ObservationFailed(f"AWS request failed: {one_line(error)}") from error


def was_never_sent(error: BaseException | None) -> bool:
    """Whether an error's cause is that the SDK couldn't send a request, as without credentials."""
    while error and not isinstance(error, botocore.exceptions.BotoCoreError):
        error = error.__cause__
    return error is not None and not isinstance(error, botocore.exceptions.HTTPClientError)


def _raise_readable_error(error: botocore.exceptions.ClientError, names: Names) -> NoReturn:
    """Raise ``ObservationFailed``, with advice if the stack or a permission is missing."""
    detail = (
        f"{error.operation_name}: {aws_error_code(error)}: {one_line(aws_error_message(error))}"
    )
    if aws_error_code(error) in NOT_FOUND_CODES:
        raise ObservationFailed(
            f"service {names.service} is not deployed in this account and region ({detail}). Check "
            "the region, profile and --config, or deploy the stack. If the stack exists, run "
            "`quorumshift doctor` to find out whether a resource was deleted"
        ) from error
    if explanation := explain_organization_denial(error):
        raise ObservationFailed(f"{explanation}. AWS rejected {detail}") from error
    if action := find_denied_action(error):
        raise ObservationFailed(
            f"your credentials lack the {action} permission. Add it to your IAM policy "
            f"(docs/reference/permissions.md lists what each command needs). AWS rejected {detail}"
        ) from error
    raise ObservationFailed(f"AWS rejected {detail}") from error


def one_line(text: object) -> str:
    """Collapse the text's whitespace, and truncate it for use in a message."""
    line = " ".join(str(text).split())
    return line if len(line) <= MAX_QUOTED_CHARACTERS else f"{line[:MAX_QUOTED_CHARACTERS]}…"
