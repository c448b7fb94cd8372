"""``quorumshift doctor``: checks whether an account is ready for a deployment.

It gathers, then decides. ``diagnose.gather`` runs every query once, in parallel, and
``diagnose.diagnose`` hands the answers to every check. A check does no I/O.

A subject is one module, with its facts, its ``@query`` functions and its ``@check`` functions:
``account``, ``network``, ``service``, ``traffic``, ``deployment``, ``roles``, ``images``,
``notifications`` and ``raft``. An engine or a server kind has its own in ``doctor.py`` of its
package. Both decorators register the function, so a new check is one edit there::

    @query("ecs:ListTagsForResource")
    def read_tags(aws: Aws) -> list[str]: ...

    @check("service")
    def check_tags(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
        if tags := checks.value(facts[read_tags], "tags", "there are none", "add some"): ...

With one service for each node, every check runs once for each service, and so does a query that is
``per_service``. Results that differ get the names of their services.

``queries`` and ``checks`` define the two decorators, ``expected`` derives from the configuration
what must exist, and ``report`` prints the results.
"""
