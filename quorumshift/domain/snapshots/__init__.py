"""Decides when snapshots are saved, how long they're kept, and which one may be restored.

``backups`` times the scheduled snapshots, and ``retention`` thins them out. ``occasions`` tells
why a snapshot was saved and chooses the default one, and ``refusals`` rejects one that can't work.
``provenance`` tells the service's own snapshots from copies. ``memory`` sizes the Lambda functions
that save and restore them.
"""
