"""Schedules the heavy test suites, so that they don't starve each other of CPU.

``table`` gives each test a part and a job. A job is one pytest process, so it inherits no thread,
server or garbage from another. ``machine`` decides which jobs run at once, ``running`` runs them,
and ``plugin`` is the other end, inside pytest.
"""
