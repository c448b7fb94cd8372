"""Says who started a deployment that blocks another one."""


def format_origin(initiator: str, execution: str = "", *, is_external: bool = False) -> str:
    """Return a suffix such as `` (execution release-7, started by alice)``, or an empty string if
    nothing is known. ``is_external`` means that another tool started the deployment.

    ``report/web/sharing.py`` relies on this wording to remove the initiator.
    """
    details = [f"execution {execution}"] if execution else []
    if initiator:
        details.append(f"started by {initiator}")
    elif is_external:
        details.append("started outside quorumshift")
    return f" ({', '.join(details)})" if details else ""
