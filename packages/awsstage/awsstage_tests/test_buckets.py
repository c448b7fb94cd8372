"""Tests the behaviour that the simulator adds to moto's S3."""

import base64
import hashlib


def test_a_bucket_has_the_tags_that_it_was_created_with(world):
    s3, tags = world.client("s3"), [{"Key": "Environment", "Value": "production"}]
    s3.create_bucket(Bucket="tagged-at-once", CreateBucketConfiguration={"Tags": tags})
    assert s3.get_bucket_tagging(Bucket="tagged-at-once")["TagSet"] == tags


def test_a_copy_of_a_multipart_upload_with_checksums_can_be_downloaded(world):
    s3, source = world.client("s3"), {"Bucket": "copied-parts", "Key": "original"}
    s3.create_bucket(Bucket="copied-parts")
    upload = s3.create_multipart_upload(**source, ChecksumAlgorithm="SHA256")["UploadId"]
    digest = base64.b64encode(hashlib.sha256(b"data").digest()).decode()
    part = {"PartNumber": 1, "ChecksumSHA256": digest}
    part["ETag"] = s3.upload_part(**source, UploadId=upload, Body=b"data", **part)["ETag"]
    s3.complete_multipart_upload(**source, UploadId=upload, MultipartUpload={"Parts": [part]})
    s3.copy_object(Bucket="copied-parts", Key="copy", CopySource=source)
    copy = s3.get_object(Bucket="copied-parts", Key="copy", ChecksumMode="ENABLED")
    assert (copy["Body"].read(), copy["ChecksumSHA256"]) == (b"data", digest)
