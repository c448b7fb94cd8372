"""The launcher: the main process of a task that runs an unmodified server.

This package has what every server needs: ``task`` (variables, process and certificate), ``control``
(the port for bootstrap and recovery), ``wire`` (HTTP/1.1) and ``limits``. The rest is in a server
kind's own package ``launcher``.

``quorumshift/starter.py`` packs the two into one file for the image, so they
import only each other, the standard library, and what is packed with them: h11, the release's
version, and a server kind's ``launcher_imports``. They need no AWS permission.

The launcher runs alongside the server, because a stock server can't forward requests until it is a
member. An init container would wait forever, since only a healthy task is admitted. ECS can't
supervise the server either: it doesn't restart a container that exits within a minute.
"""
