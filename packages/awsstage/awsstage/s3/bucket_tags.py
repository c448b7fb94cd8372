"""S3: a bucket gets the tags in CreateBucket, where Terraform sends them. moto 5.2 drops them."""

from __future__ import annotations

from typing import Any
from xml.etree import ElementTree as ET

from awsstage.core.wrapping import wrap


class BucketTagsEngine:
    """Keeps those tags."""

    def install(self) -> None:
        """Patch CreateBucket."""
        from moto.s3.responses import S3Response

        wrap(S3Response, "_bucket_response_put", "self request bucket_name querystring", _put)

    def start(self) -> None:
        """Nothing of its own runs."""

    def stop(self) -> None:
        """Nothing of its own runs."""


def _put(original: Any, call: Any, request: Any, bucket_name: str, querystring: Any) -> Any:
    answer = original(request, bucket_name, querystring)
    if call.data.get("Action") == "CreateBucket" and call.body:
        given = ET.fromstring(call.body).iterfind("{*}Tags/{*}Tag")
        if tags := {tag.findtext("{*}Key"): tag.findtext("{*}Value") for tag in given}:
            call.backend.put_bucket_tagging(bucket_name, tags)
    return answer
