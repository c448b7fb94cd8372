"""A sample service for the ``http`` dialect, built on PySyncObj, a Raft library without
learners."""
