"""A sample service over PySyncObj, a Raft library without learners, behind the server kind
``http``."""
