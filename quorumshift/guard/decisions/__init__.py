"""Decides what the guard does next. Nothing here does I/O, or reads a clock.

``routines`` lists the ``duties`` of a poll, an event and the schedule. Each returns actions;
``results`` takes their results in, and ``pacing`` says when to observe again.

Whatever is done to a node comes from :func:`decision.decide`. It takes one observation, and asks:

1. ``life``: whose deployment is ECS making now?
2. ``verdict``: is the new version bad? ``waits``: is a delay its fault?
3. ``gates``: which of the ``rules`` holds all nodes back, such as ``baking``?
4. ``nodes``: which nodes are due, which rule holds each one, and what is the next step?
5. ``choice``: is the observation confirmed, do the members' ``copies`` allow that step, and must a
   request of ``drains`` come first?

``life`` also says what follows from every other event, such as a request or a stop. ``changes``
joins the deployments of one tool run, ``repeats`` remembers a bad version, ``rollbacks`` sends the
services back, and ``watch`` follows the voters afterwards. ``requests``, ``revisions``,
``snapshots`` and ``endings`` serve the states before and after the polls. ``identity`` knows which
cluster is guarded, ``labels`` what the nodes are called, ``absences`` which of them ECS does not
keep running, and ``advice`` what to do next.
"""
