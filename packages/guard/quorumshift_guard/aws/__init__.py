"""The guard's adapters: the services (``fleet``), their ``images``, the ``store``, the log of older
guards (``older_store``), the ``action_log``, and the ``alerts``."""
