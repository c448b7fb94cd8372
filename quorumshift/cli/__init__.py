"""The ``quorumshift`` command line and the GitHub action.

``main`` parses the arguments and runs a module from ``commands``. ``action`` is the program that
``action.yml`` runs.

A command for a deployed service declares its shared options with ``options``, and is wrapped by
``running``, which reports its errors. It gets a ``service.Service``, and prints with ``output``.
"""
