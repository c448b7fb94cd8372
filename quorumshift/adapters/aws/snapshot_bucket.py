"""The S3 bucket that keeps snapshots."""

import base64
import contextlib
import hashlib
import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime
from itertools import chain
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message, paginate
from quorumshift.domain.deleted_resources import RECREATE
from quorumshift.domain.errors import QuorumshiftError, SnapshotFailed, Transient
from quorumshift.domain.snapshots.occasions import CUT_OFFS_KEY
from quorumshift.domain.snapshots.provenance import StoredFile, identify_snapshots
from quorumshift.domain.snapshots.restore_test import TEST_RECORD_KEY, SnapshotHeader
from quorumshift.domain.snapshots.retention import SavedSnapshot

PART_BYTES = 8 << 20
"""What is held in memory at a time. S3 takes 10,000 parts, of at least 5 MiB (Amazon S3 User Guide,
"Multipart upload limits")."""

PIECE_BYTES = 1 << 20
_CHECKSUM = "SHA256"
_RECORD_KEYS = (TEST_RECORD_KEY, CUT_OFFS_KEY)
_STATE_CHECKSUMS = "raft-checksums"
"""The metadata key of a ``SnapshotHeader``'s checksums."""


class SnapshotBucket:
    """Implements ``ports.TestedSnapshots``. An object appears in S3 only when its upload is
    completed."""

    def __init__(self, s3: Any, bucket: str) -> None:
        self._s3 = s3
        self._bucket = bucket

    def save(self, name: str, pieces: Iterable[bytes]) -> tuple[str, int]:
        """Upload a snapshot, and return its URL and size in bytes. S3 verifies each part's hash."""
        location = f"s3://{self._bucket}/{name}"
        try:
            return location, self._upload(name, pieces)
        except ClientError as error:
            if aws_error_code(error) == "NoSuchUpload":  # S3 finished, but its reply was lost
                raise Transient(
                    f"the S3 multipart upload for {location} no longer exists; try again"
                ) from error
            raise SnapshotFailed(
                f"could not save the snapshot to {location}: {aws_error_message(error)} "
                f"({aws_error_code(error)}). {_advise(error)}"
            ) from error

    def newest_first(self) -> list[SavedSnapshot]:
        """List all snapshots, newest first."""
        try:
            objects = paginate(
                self._s3.list_objects_v2,
                "Contents",
                token="NextContinuationToken",
                sent_as="ContinuationToken",
                optional=True,  # an empty bucket's response has no "Contents"
                Bucket=self._bucket,
            )
            files = (entry for entry in objects if entry["Key"] not in _RECORD_KEYS)
            return identify_snapshots(self._bucket, map(_parse_listed_object, files))
        except ClientError as error:
            raise _build_read_error(f"s3://{self._bucket}", error) from error

    def record_test_restore(self, location: str) -> None:
        """Record the test as an object, whose time anyone who lists the snapshots can read."""
        try:
            self._s3.put_object(Bucket=self._bucket, Key=TEST_RECORD_KEY, Body=location.encode())
        except ClientError as error:
            raise SnapshotFailed(aws_error_message(error)) from error

    def find_last_test_restore(self) -> datetime | None:
        """Return when a snapshot last passed a test restore, if ever."""
        listing = self._s3.list_objects_v2(Bucket=self._bucket, Prefix=TEST_RECORD_KEY, MaxKeys=1)
        records = (one for one in listing.get("Contents", ()) if one["Key"] == TEST_RECORD_KEY)
        return next((record["LastModified"] for record in records), None)

    def delete(self, location: str) -> None:
        """Delete the snapshot at an ``s3://`` URL."""
        name = location.removeprefix(f"s3://{self._bucket}/")
        try:
            self._s3.delete_object(Bucket=self._bucket, Key=name)
        except ClientError as error:
            raise SnapshotFailed(
                f"could not delete {location}: {aws_error_message(error)}"
            ) from error

    def read(self, location: str) -> Iterator[bytes]:
        """Stream the snapshot at an ``s3://`` URL."""
        return self._download(location)

    def read_range(self, location: str, start: int, size: int) -> bytes:
        """Return up to ``size`` bytes of the snapshot at an ``s3://`` URL."""
        return b"".join(self._download(location, Range=f"bytes={start}-{start + size - 1}"))

    def _download(self, location: str, **options: str) -> Iterator[bytes]:
        name = location.removeprefix(f"s3://{self._bucket}/")
        try:
            response = self._s3.get_object(Bucket=self._bucket, Key=name, **options)
        except ClientError as error:
            raise _build_read_error(location, error) from error
        if checksums := response.get("Metadata", {}).get(_STATE_CHECKSUMS):
            yield SnapshotHeader.of(json.loads(checksums))
        try:
            yield from response["Body"].iter_chunks(PIECE_BYTES)
        except (BotoCoreError, OSError) as error:
            raise Transient(f"the download of {location} was interrupted: {error}") from error

    def _upload(self, name: str, pieces: Iterable[bytes]) -> int:
        """Upload in parts and return the size in bytes. Abort the upload on any failure."""
        destination = {"Bucket": self._bucket, "Key": name}
        pieces = iter(pieces)
        first = next(pieces, b"")
        metadata = {}
        if isinstance(first, SnapshotHeader):
            metadata[_STATE_CHECKSUMS] = json.dumps(first.checksums)
        new_upload = self._s3.create_multipart_upload(
            **destination, ChecksumAlgorithm=_CHECKSUM, Metadata=metadata
        )
        upload = {**destination, "UploadId": new_upload["UploadId"]}
        size = 0
        parts = []
        try:
            for number, part in enumerate(_group_into_parts(chain([first], pieces)), 1):
                digest = base64.b64encode(hashlib.sha256(part).digest()).decode()
                response = self._s3.upload_part(
                    **upload, PartNumber=number, Body=part, ChecksumSHA256=digest
                )
                parts.append(
                    {"PartNumber": number, "ETag": response["ETag"], "ChecksumSHA256": digest}
                )
                size += len(part)
            self._s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        except BaseException:
            with contextlib.suppress(ClientError, QuorumshiftError):  # a lifecycle rule removes it
                self._s3.abort_multipart_upload(**upload)
            raise
        return size


@dataclass(frozen=True, slots=True)
class BucketFile:
    """Implements ``ports.RecordFile``."""

    s3: Any
    bucket: str
    key: str

    def read(self) -> str:
        try:
            return str(self.s3.get_object(Bucket=self.bucket, Key=self.key)["Body"].read().decode())
        except ClientError as error:
            if aws_error_code(error) == "NoSuchKey":
                return ""
            raise _build_read_error(f"s3://{self.bucket}/{self.key}", error) from error
        except (BotoCoreError, OSError) as error:
            raise Transient(f"the download of {self.key} was interrupted: {error}") from error

    def write(self, text: str) -> None:
        try:
            self.s3.put_object(Bucket=self.bucket, Key=self.key, Body=text.encode())
        except ClientError as error:
            raise SnapshotFailed(aws_error_message(error)) from error


def _parse_listed_object(entry: Mapping[str, Any]) -> StoredFile:
    """Every release has saved snapshots as multipart uploads with SHA-256 checksums, however small.

    Such an object's ETag ends with a dash and the number of parts (Amazon S3 User Guide, "Checking
    object integrity"). CopyObject and PutObject create an object without parts, and the AWS CLI
    doesn't choose SHA-256 for a large file. Metadata wouldn't do: a copy inherits it, and it isn't
    listed.
    """
    etag, checksums = entry.get("ETag"), entry.get("ChecksumAlgorithm", ())
    is_foreign = etag is not None and not ("-" in etag and _CHECKSUM in checksums)
    return StoredFile(entry["Key"], entry["Size"], entry["LastModified"], is_foreign)


def _build_read_error(location: str, error: ClientError) -> SnapshotFailed:
    return SnapshotFailed(
        f"cannot read {location}: {aws_error_message(error)} ({aws_error_code(error)}). "
        f"{_advise(error)}"
    )


def _advise(error: ClientError) -> str:
    if aws_error_code(error) == "NoSuchBucket":
        return f"To create a new, empty bucket, {RECREATE}"
    return "Check that the location is right, and that no policy denies access to it"


def _group_into_parts(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Regroup the bytes into parts of a size that S3 accepts."""
    buffer = bytearray()
    for piece in pieces:
        buffer += piece
        if len(buffer) >= PART_BYTES:
            yield bytes(buffer)
            buffer.clear()
    if buffer:
        yield bytes(buffer)
