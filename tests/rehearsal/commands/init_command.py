"""The ``init`` command line that ``test_observing.py`` runs and ``test_every_verb.py`` counts as
covered."""

INIT = "init --observe --email on-call@example.com"
