"""The bucket with the stacks' templates and packages. It belongs to no stack, because a stack needs
it before it exists."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.config import Environment

_ABSENT = ("404", "NoSuchBucket")


class PackageBucket:
    """Anybody could create a bucket of this name, so each call names the owner that we expect."""

    def __init__(self, account: Account, service: str, environment: Environment) -> None:
        self._s3, self._region, owner = account.client("s3"), account.region, account.id
        self.name = f"{service}-guard-{owner}-{self._region}"
        self._ours = {"Bucket": self.name, "ExpectedBucketOwner": owner}
        self._tags = [{"Key": key, "Value": value} for key, value in environment.tags.items()]
        # S3 encrypts by itself, but a company's policy may deny an upload that does not ask for it.
        self._encrypted = {"ServerSideEncryption": "AES256"}
        if key := environment.upload_key:
            self._encrypted = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": key}

    def url(self, key: str) -> str:
        """The address at which CloudFormation reads an object."""
        suffix = ".cn" if self._region.startswith("cn-") else ""
        return f"https://{self.name}.s3.{self._region}.amazonaws.com{suffix}/{key}"

    def keys(self) -> set[str] | None:
        """What it holds; ``None``: it does not exist."""
        tokens = ("NextContinuationToken", "ContinuationToken")
        try:
            found = paginate(self._s3.list_objects_v2, "Contents", *tokens, True, **self._ours)
            return {one["Key"] for one in found}
        except ClientError as error:
            if aws_error_code(error) in _ABSENT:
                return None
            raise

    def put(self, objects: Mapping[str, bytes]) -> None:
        """Upload what it lacks. A new bucket is private and encrypted by S3's defaults."""
        if (there := self.keys()) is None:
            where = {"CreateBucketConfiguration": {"LocationConstraint": self._region}}
            self._s3.create_bucket(
                Bucket=self.name, **(where if self._region != "us-east-1" else {})
            )
        if self._tags and there is None:
            self._s3.put_bucket_tagging(Tagging={"TagSet": self._tags}, **self._ours)
        for key in objects.keys() - (there or set()):
            self._s3.put_object(Key=key, Body=objects[key], **self._encrypted, **self._ours)

    def keep_only(self, keys: Collection[str] | None) -> None:
        """Delete all other objects; with ``None`` the bucket too."""
        if (there := self.keys()) is None:
            return
        for key in there.difference(keys or ()):
            self._s3.delete_object(Key=key, **self._ours)
        if keys is None:
            self._s3.delete_bucket(**self._ours)
