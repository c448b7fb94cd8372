"""Extracts a resource's name or ID from its ARN."""


def arn_suffix(arn: object) -> str:
    """Return the part after the last slash, such as a task's ID or ``family:revision``.

    A name without a slash is returned unchanged, and ``None`` becomes an empty string.
    """
    return str(arn or "").rpartition("/")[2]
