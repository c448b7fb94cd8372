"""Tests that S3's listing tells our uploads from the ways in which an operator copies a file."""

import io

import boto3
import pytest
from boto3.s3.transfer import TransferConfig

from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket
from quorumshift.domain.snapshots.occasions import list_default_candidates
from quorumshift.domain.snapshots.restore_test import SnapshotHeader

OWN = "2027-01-15/release-7.20270115T080000Z.db"
STRAY = "2027-01-15/release-8.20270115T090000Z.db"
IN_PARTS = TransferConfig(multipart_threshold=1, use_threads=False)
"""The AWS CLI transfers a file of more than 8 MiB like this, with the same library."""

WAYS_TO_COPY = {
    "copy": lambda s3, name: s3.copy({"Bucket": name, "Key": OWN}, name, STRAY),
    "large copy": lambda s3, name: s3.copy(
        {"Bucket": name, "Key": OWN}, name, STRAY, Config=IN_PARTS
    ),
    "upload": lambda s3, name: s3.put_object(
        Bucket=name, Key=STRAY, Body=b"old", ChecksumAlgorithm="SHA256"
    ),
    "large upload": lambda s3, name: s3.upload_fileobj(
        io.BytesIO(b"old"), name, STRAY, Config=IN_PARTS
    ),
}


@pytest.mark.parametrize("way", WAYS_TO_COPY)
def test_a_copy_with_a_key_like_ours_is_never_the_default(world, way):
    s3, name = world.client("s3"), f"snapshots-{way.replace(' ', '-')}"
    operator = boto3.Session("operator", "secret").client("s3", endpoint_url=world.endpoint)
    s3.create_bucket(Bucket=name)
    bucket = SnapshotBucket(s3, name)
    own, _ = bucket.save(OWN, [b"data"])
    WAYS_TO_COPY[way](operator, name)
    snapshots = bucket.newest_first()
    assert len(snapshots) == 2
    assert [snapshot.location for snapshot in list_default_candidates(snapshots)] == [own]


def test_a_snapshots_checksums_are_stored_beside_its_unchanged_bytes(world):
    s3 = world.client("s3")
    s3.create_bucket(Bucket="snapshots-checksums")
    bucket = SnapshotBucket(s3, "snapshots-checksums")
    checksums = {"": "9f3a", "zwölf": "11c0"}
    location, size = bucket.save(OWN, [SnapshotHeader.of(checksums), b"data"])
    header, *pieces = bucket.read(location)
    assert (header.checksums, pieces, size) == (checksums, [b"data"], 4)


def test_the_record_of_a_test_restore_is_not_a_snapshot(world):
    s3 = world.client("s3")
    s3.create_bucket(Bucket="snapshots-tested")
    bucket = SnapshotBucket(s3, "snapshots-tested")
    location, _ = bucket.save(OWN, [b"data"])
    assert bucket.find_last_test_restore() is None
    bucket.record_test_restore(location)
    assert bucket.find_last_test_restore() is not None
    assert [snapshot.location for snapshot in bucket.newest_first()] == [location]
