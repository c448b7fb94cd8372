"""``quorumshift selftest``: tests an AWS account with temporary ECS services.

``run`` builds a ``sandbox`` in a ``network``. To test the guard, it runs the steps in ``locks`` and
``guarded``, and ``assertions`` grades each ``observation`` of ECS. To test a blue/green engine,
``blue_green`` runs that engine's probes, and ``safeguards`` grades their answers.

If anything went wrong, ``diagnostics`` saves the logs and events before cleanup, and ``causes``
classifies them. ``report`` renders the ``result``, after ``redaction`` if it's for a public issue.
``removal`` deletes resources by their ``names`` alone, so it also implements ``--clean``.
``policy`` lists the caller's permissions.
"""
