"""The bucket with the stacks' templates and packages. It belongs to no stack, because a stack needs
it before it exists."""

from collections.abc import Collection, Iterable, Mapping

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.config import Environment

_NO_BUCKET_CODES = ("404", "NoSuchBucket")


class PackageBucket:
    """Manages the bucket. Anyone could claim its name, so each call states the expected owner."""

    def __init__(self, account: Account, service: str, environment: Environment) -> None:
        self._s3 = account.client("s3")
        self._region = account.region
        owner = account.id
        self.name = f"{service}-guard-{owner}-{self._region}"
        self._bucket_and_owner = {"Bucket": self.name, "ExpectedBucketOwner": owner}
        self._tags = [{"Key": key, "Value": value} for key, value in environment.tags.items()]
        # S3 encrypts by default, but a company's policy may deny an upload that doesn't ask for it.
        self._encryption = {"ServerSideEncryption": "AES256"}
        if key := environment.upload_key:
            self._encryption = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": key}

    def url(self, key: str) -> str:
        """Return the URL from which CloudFormation reads an object."""
        suffix = ".cn" if self._region.startswith("cn-") else ""
        return f"https://{self.name}.s3.{self._region}.amazonaws.com{suffix}/{key}"

    def list_keys(self) -> set[str] | None:
        """Return the keys of all objects, or ``None`` if the bucket doesn't exist."""
        try:
            objects = paginate(
                self._s3.list_objects_v2,
                "Contents",
                token="NextContinuationToken",
                sent_as="ContinuationToken",
                optional=True,  # an empty bucket's listing has no Contents
                **self._bucket_and_owner,
            )
            return {item["Key"] for item in objects}
        except ClientError as error:
            if aws_error_code(error) in _NO_BUCKET_CODES:
                return None
            raise

    def upload_missing(self, objects: Mapping[str, bytes]) -> None:
        """Upload the objects that the bucket lacks, and create the bucket first if necessary.

        S3 makes a new bucket private and encrypted by default.
        """
        if (existing_keys := self.list_keys()) is None:
            location = {"CreateBucketConfiguration": {"LocationConstraint": self._region}}
            if self._region == "us-east-1":  # S3 rejects its default region as a constraint
                location = {}
            self._s3.create_bucket(Bucket=self.name, **location)
        if self._tags and existing_keys is None:
            self._s3.put_bucket_tagging(Tagging={"TagSet": self._tags}, **self._bucket_and_owner)
        for key in objects.keys() - (existing_keys or set()):
            self._s3.put_object(
                Key=key, Body=objects[key], **self._encryption, **self._bucket_and_owner
            )

    def delete_objects(self, keys: Iterable[str]) -> None:
        """Delete these objects."""
        for key in keys:
            self._s3.delete_object(Key=key, **self._bucket_and_owner)

    def keep_only(self, keys: Collection[str] | None) -> None:
        """Delete every object that isn't in ``keys``. If ``keys`` is ``None``, delete the bucket
        too."""
        if (existing_keys := self.list_keys()) is None:
            return
        self.delete_objects(existing_keys.difference(keys or ()))
        if keys is None:
            self._s3.delete_bucket(**self._bucket_and_owner)
