"""The ``quorumshift`` command line and the GitHub action.

``main`` parses the arguments and runs a module from ``commands``. ``action`` is the program that
``action.yml`` runs.
"""
