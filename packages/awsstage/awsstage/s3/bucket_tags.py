"""Applies the tags in S3's CreateBucket request, where Terraform sends them. moto 5.2 drops
them."""

from typing import Any
from xml.etree import ElementTree as ET

from awsstage.core.wrapping import wrap_moto_method


class BucketTagsEngine:
    """Tags a bucket when it's created."""

    def install(self) -> None:
        """Patch CreateBucket."""
        from moto.s3.responses import S3Response

        wrap_moto_method(
            S3Response,
            "_bucket_response_put",
            "self request bucket_name querystring",
            _put_bucket_with_tags,
        )

    def start(self) -> None:
        """Do nothing, because this engine has no background work."""

    def stop(self) -> None:
        """Do nothing, because this engine has no background work."""


def _put_bucket_with_tags(
    original: Any, call: Any, request: Any, bucket_name: str, querystring: Any
) -> Any:
    """Let moto handle a PUT request for a bucket, then store the tags if it was CreateBucket."""
    response = original(request, bucket_name, querystring)
    if call.data.get("Action") == "CreateBucket" and call.body:
        elements = ET.fromstring(call.body).iterfind("{*}Tags/{*}Tag")
        if tags := {tag.findtext("{*}Key"): tag.findtext("{*}Value") for tag in elements}:
            call.backend.put_bucket_tagging(bucket_name, tags)
    return response
