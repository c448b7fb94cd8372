"""Decides how a service is looked after between deployments.

``periodic`` chooses what the periodic reconciler does, and ``bootstrap`` which tasks start a new
cluster. The operator is told about whatever the reconciler can't fix: ``gaps`` finds what keeps
quorumshift from protecting the quorum, ``routing`` finds listeners that forward to the wrong tasks,
and ``repair`` chooses the command to recommend.
"""
