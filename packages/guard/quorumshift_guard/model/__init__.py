"""The guard's data types. They do no I/O, and don't depend on the decisions.

- Stored in DynamoDB: ``state``, with its ``record``, ``versions``, ``service_settings`` and
  ``unlocking``; and the ``journals``.
- Carried by an execution: ``poll_state`` and ``cache``, shrunk by ``payload_compaction``.
- Read by the observer: ``services``, ``observation`` and one invocation's ``loop_context``.
- Returned by the decisions: ``moves``, ``events``, ``actions`` and ``notifications``, in a
  ``duty_result``.
"""
