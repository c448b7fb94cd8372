"""The guard's Lambda handlers. It shares those that build and notify with the pipeline.

This folder is deployed as ``tasks/rolling`` (see ``quorumshift/bundle.py``), so its modules use
relative imports for each other.
"""
