"""The launcher: the main process of a task that runs an unmodified server.

This package has what every server needs: ``task`` (variables, process and certificate), ``control``
(the port for bootstrap and recovery) and ``wire`` (HTTP/1.1). The rest is in a server kind's own
package ``launcher``. ``quorumshift/starter.py`` packs the two into one file for the image, so they
import only each other, the standard library, and h11, which is packed too. They need no AWS
permission.

A stock server does not forward before it is a member, so the launcher runs beside it. An init
container would wait for an admission that needs a healthy task. Nor can ECS restart the server: it
restarts no container that exits within a minute.
"""
