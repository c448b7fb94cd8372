"""Keeps tests away from the AWS account of whoever runs them."""

import os
from types import MappingProxyType

NO_ACCOUNT = MappingProxyType(
    {
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "BOTO_CONFIG": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
    }
)
"""These variables stop botocore from reading the user's files or asking the instance metadata
service for credentials. Add them wherever a test builds a process's environment from scratch."""


def isolate_from_aws() -> None:
    """Replace the ``AWS_*`` variables of this process and its children by ``NO_ACCOUNT``."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(NO_ACCOUNT)
