"""The benchmark of saving and restoring a snapshot."""
