"""Decides how the votes of a Raft cluster move from one set of tasks to another.

The state machine ``handover`` repeats three states: ``Observe``, ``Plan``, ``Act``. One round is an
*iteration*, and does at most one step. ``Plan`` calls ``iteration.next_iteration``, which is pure::

    observation, previous iteration
      1. analyse            cluster_analysis: who leads, who is healthy, who is locked
                            memory     which steps were refused, who is unhealthy since when
      2. choose the goal    goal       the colour, and the nodes of it, that should vote
      3. search             planner    the safest path to that goal, and its first step
                              path       nodes -> groups for the search; operations -> steps
                              search/    A* over configurations of voters and locks
                              obstacles  why there is no path, and what the operator can do
      4. decide             iteration  step, wait, done or blocked
                              between_deployments: the rules when no deployment runs
                              bad_copies: the rules for a learner with different data
    -> Iteration, stored as JSON

Only a plan that is blocked, stuck or at the end of a pause leads back to 2, once: the goal becomes
blue (a reverse handover), or the rules are relaxed. ``steps`` holds the types that all stages
share, ``locks`` and ``lock_record`` the rules for vote locks. Only ``iteration``, ``planner``,
``path`` and ``obstacles`` import the search, so functions that do not plan never load it.

An example with etcd and the default policy. b1, b2 and b3 vote, b1 leads, and b1 and b2 are locked.
g1, g2 and g3 are ready, and green should vote.

1. The member list is confirmed, all three voters are healthy, and the tolerance is 1.
2. The goal is g1, g2 and g3.
3. ECS protects three tasks at most, so the locks move with the votes. The best path is::

       lock g1, admit g1, promote g1, remove b2, release b2,
       lock g2, admit g2, promote g2, remove b3, transfer to g1, release b1,
       lock g3, admit g3, promote g3, remove b1

4. Its first step, the lock of g1, has nothing to wait for, so ``Act`` does it.

The next iteration starts from a new observation, and finds the rest of the same path.
"""
