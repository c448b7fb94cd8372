"""Keeps a long call to AWS alive behind NAT.

A NAT gateway forgets a connection after 350 silent seconds (Amazon VPC User Guide, "Troubleshoot
NAT gateways"), and a Lambda function may take 15 minutes to reply. botocore's ``tcp_keepalive``
doesn't help, because the system sends the first probe only after two hours (boto/botocore#3140).
"""

import socket
from typing import Any

PROBE_SECONDS = 60
_TIMERS = ("TCP_KEEPIDLE", "TCP_KEEPALIVE", "TCP_KEEPINTVL")
"""The socket options for the first probe (Linux and Windows, then macOS), and for later ones."""


def enable_keepalive(sdk_client: Any) -> None:
    """Have a botocore client probe each idle connection that it opens from now on.

    botocore has no setting for this, so it extends the options that the client's connection pools
    share. A version of botocore that stores them elsewhere sends no probes, but still works.
    """
    session = getattr(vars(sdk_client).get("_endpoint"), "http_session", None)
    options = getattr(session, "_socket_options", [])
    timers = (getattr(socket, name) for name in _TIMERS if hasattr(socket, name))
    wanted = [(socket.IPPROTO_TCP, timer, PROBE_SECONDS) for timer in timers]
    wanted.append((socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1))
    options.extend(option for option in wanted if option not in options)
