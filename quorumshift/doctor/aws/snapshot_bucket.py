"""The bucket for snapshots."""

from __future__ import annotations

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import code
from quorumshift.doctor.checks import Fact
from quorumshift.doctor.lookup import Clients, look_up


def closed(clients: Clients, bucket: str) -> Fact[bool]:
    """Whether its settings keep the public out. S3 itself encrypts every new object (Amazon S3 User
    Guide, "Protecting data with server-side encryption")."""

    def ask() -> bool:
        try:
            found = clients("s3").get_public_access_block(Bucket=bucket)
        except ClientError as error:
            if code(error) == "NoSuchPublicAccessBlockConfiguration":
                return False
            raise
        return all(found["PublicAccessBlockConfiguration"].values())

    return look_up(ask, "NoSuchBucket")
