"""``quorumshift doctor``: checks whether an account is ready for a deployment.

``diagnose.gather_facts`` runs every query once, in parallel. ``diagnose.diagnose`` then passes the
results (the *facts*) to every check. A check does no I/O.

Each *subject* has a module with its data types, ``@query`` functions and ``@check`` functions:
``account``, ``network``, ``service``, ``traffic``, ``deployment``, ``roles``, ``images``,
``notifications``, ``raft`` and ``deletions``. Engines and server kinds keep their checks in their
package's ``doctor.py``. Decorated functions are found automatically, so a new check takes only one
edit::

    @query("ecs:ListTagsForResource")
    def read_tags(aws: Aws) -> list[str]: ...

    @check("service")
    def check_tags(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
        if tags := checks.require_value(facts[read_tags], "tags", "none found", "add some"): ...

With one service for each node, every check runs once for each service, and so does a query that is
``per_service``. Results that differ between services are labelled with the services' names.

``queries`` and ``checks`` define the two decorators, ``expected`` derives from the configuration
what must exist, and ``report`` prints the results. ``resource_types`` and ``inventory`` find
deleted resources, for ``install`` too.
"""
