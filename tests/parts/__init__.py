"""Schedules the heavy test suites, so that they don't starve each other of CPU.

``table`` assigns each test to a part (a named group of tests) and a job. A job is one pytest
process, so it inherits no threads, servers or garbage from another job. ``machine`` decides which
jobs run at the same time, ``running`` runs them, and ``plugin`` runs inside each pytest process.
"""
