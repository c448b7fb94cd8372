"""Builds the IAM statements for the snapshot bucket and its KMS key."""

from collections.abc import Iterator
from typing import Any

from aws_cdk import Aws

from quorumshift.domain.snapshots.occasions import (
    CUT_OFFS_KEY,
    FINAL_FOLDER,
    RESTORED_FOLDER,
    SAFETY_FOLDER,
)
from quorumshift.domain.snapshots.restore_test import TEST_RECORD_KEY
from quorumshift.domain.snapshots.retention import DAILY
from quorumshift.function_specs import AFTER_INSTALL
from quorumshift.names import RECOVER
from quorumshift.states import SAVE_SNAPSHOT

from .grants import Arns, allow

_UPLOAD = ("AbortMultipartUpload", "PutObject")


def allow_snapshots(
    arns: Arns,
    bucket: str,
    function: str,
    *,
    has_schedule: bool,
    tests_restores: bool,
    records_cut_offs: bool,
) -> Iterator[dict[str, Any]]:
    """Yield the statements that a Lambda function needs to save or restore snapshots, if any."""
    resources: dict[str, str | list[str]]
    if function == SAVE_SNAPSHOT:
        resources = dict.fromkeys(_UPLOAD, arns.objects(bucket))
        if has_schedule:
            resources["ListBucket"] = arns.bucket(bucket)
            resources["DeleteObject"] = arns.objects(bucket, f"{DAILY}/")
    elif function == RECOVER:
        resources = {"GetObject": arns.objects(bucket), "ListBucket": arns.bucket(bucket)}
        # It saves the restored data and a cluster's last writes, and can't overwrite the others.
        folders = (f"*/{RESTORED_FOLDER}/", f"*/{SAFETY_FOLDER}/", f"{FINAL_FOLDER}/")
        objects = [arns.objects(bucket, folder) for folder in folders]
        resources |= dict.fromkeys(_UPLOAD, objects)
    elif function == AFTER_INSTALL and tests_restores:
        resources = {"GetObject": arns.objects(bucket), "ListBucket": arns.bucket(bucket)}
        resources["PutObject"] = arns.objects(bucket, TEST_RECORD_KEY)
    else:
        return
    # If somebody deletes the bucket, another account could make one with the same name.
    ours = {"StringEquals": {"aws:ResourceAccount": Aws.ACCOUNT_ID}}
    if records_cut_offs:
        resources["ListBucket"] = arns.bucket(bucket)  # or a missing object would be a denial
        verb = "PutObject" if function == RECOVER else "GetObject"  # each already has the other
        yield allow(f"s3:{verb}", arns.objects(bucket, CUT_OFFS_KEY)) | {"Condition": ours}
    for verb, resource in resources.items():
        listed = [resource] if isinstance(resource, str) else resource
        yield allow(f"s3:{verb}", *listed) | {"Condition": ours}
    # A multipart upload needs both actions (Amazon S3 API Reference, CreateMultipartUpload). The
    # bucket is named instead of the key, so that an earlier key's snapshots stay readable.
    yield {
        "Effect": "Allow",
        "Action": ["kms:Decrypt", "kms:GenerateDataKey"],
        "Resource": "*",
        "Condition": {
            "StringLike": {
                "kms:ViaService": "s3.*.amazonaws.com*",
                "kms:EncryptionContext:aws:s3:arn": [arns.bucket(bucket), arns.objects(bucket)],
            }
        },
    }
