"""Decides when to replace the nodes that AWS is going to stop.

``notices`` parses AWS's announcements. ``plan`` finds the affected (*due*) voters, and decides
whether to redeploy their service now. That deployment follows the same rules as any other.
"""
