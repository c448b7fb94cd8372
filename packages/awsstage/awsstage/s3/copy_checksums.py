"""Gives a copied object the checksum of its whole content (Amazon S3 User Guide, "Checking object
integrity"). moto 5.2 keeps a multipart upload's checksum of checksums, which botocore rejects when
it downloads the copy."""

from typing import Any

from awsstage.core.wrapping import wrap_moto_method


class CopyChecksumEngine:
    """Computes a new checksum for each copy."""

    def install(self) -> None:
        """Patch CopyObject."""
        from moto.s3.models import S3Backend

        wrap_moto_method(
            S3Backend,
            "copy_object",
            "self src_key dest_bucket_name dest_key_name storage encryption kms_key_id "
            "bucket_key_enabled mdirective metadata website_redirect_location lock_mode "
            "lock_legal_status lock_until provided_version_id",
            _copy_with_new_checksum,
        )

    def start(self) -> None:
        """Do nothing, because this engine has no background work."""

    def stop(self) -> None:
        """Do nothing, because this engine has no background work."""


def _copy_with_new_checksum(
    original: Any, backend: Any, source: Any, bucket: str, key: str, **options: Any
) -> None:
    from moto.s3.utils import compute_checksum

    original(source, bucket, key, **options)
    copy = backend.get_object(bucket, key)
    if copy.checksum_value:
        copy.checksum_value = compute_checksum(copy.value, copy.checksum_algorithm).decode()
