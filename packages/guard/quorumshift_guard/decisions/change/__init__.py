"""The lifecycle of a change: how it begins, continues, rolls back and ends.

::

    Requested
        ↓
     RUNNING ─── Completed ───────────────────────────────────────────────→ SUCCEEDED
        │
        ├─ FailureDetected, Stopped, ECS rollback → ROLLING_BACK ─ Completed ─→ ROLLED_BACK
        │                                            │      ↑
        │                                          Stuck  Stopped, Expiring, FailureDetected
        │                                            ↓      │
        ├─ Stuck, or failed but can't roll back ────→  HELD
        │
        └─ another version is deployed (also while ROLLING_BACK) ─────────→ SUPERSEDED

``Completed`` means that no service has an old task left. ``Stopped`` means that the operator has
cancelled the deployment, and ``Stuck`` that it can't continue.
``Expiring`` (ECS refuses to renew the locks) and ``Orphaned`` (the execution died) can also end a
``RUNNING`` record. Only ``SUCCEEDED`` and ``ROLLED_BACK`` count as *finished*.

:func:`transitions.apply_event` is the entry point. It takes the stored state, one event and what
ECS shows, and returns the next state. ``decisions.decision`` chooses which node to replace.

Terms
-----
change
    What the team is trying to deploy, such as one ``terraform apply``. It can span several
    Step Functions executions.
record
    The stored progress of one execution. The diagram shows its status. A record never returns to
    ``RUNNING``: the next execution gets a new one, which *continues* it. Only one execution runs
    at a time, and the reconciler starts one whenever ECS has a deployment that none is following.
target
    An ECS deployment that a record is following. There is at most one per service.
leftover
    A target that an earlier execution of the change left behind.
good version
    What each service ran before the change. Every rollback returns to it, however many unfinished
    deployments came in between.
held
    No more nodes are replaced, and the old tasks stay protected until someone acts.
bake, watch
    The first new node must stay healthy for the bake time before a second one is replaced. After
    an execution finishes, the guard watches the new nodes for another 30 minutes.
external
    Started by the team's own tool, and not by ``quorumshift deploy``.

Examples
--------
These assume ``roll_back_others = true``. Without it, an external deployment that fails is held.

**A serial apply.** The tool updates node-1 and waits until ECS reports it stable. If it updates
node-2 while the execution is still running, that execution adds it to its targets. Otherwise the
execution succeeds, because the tool might be waiting for it, and node-2 starts another. If that
happens during the watch and edits the same settings, it continues the change: it keeps any pause,
and its rollback covers node-1 too. Each entry of ``record.baked`` identifies the images and values
that it proved, so node-2 only bakes again if it gets different ones.

**A revert during a hold.** The tool deploys the good version, which starts one new execution. If
all of its targets are the good version, the record is marked as a rollback from the start. If a
leftover still has the bad version, it's a normal deployment until the tool has reverted every
service. A record that is marked as a rollback stays ``RUNNING``, ignores approvals, alarms and
freezes, and ends as ``SUCCEEDED``, which users see as "Restored". ``record.rolls_back`` is true for
both this and ``ROLLING_BACK``.

**Two quick merges.** The second merge replaces a target of the running execution, which ends as
``SUPERSEDED``. A new execution continues from it, with the first merge's other deployments as
leftovers. As the tool replaces those, the new execution adopts the replacements, so it isn't
superseded in turn. The second version ends any pause and gets its own bake. If it fails, both
merges are rolled back.

Modules
-------
================  ================================================================
``transitions``   dispatches each event, and handles the short transitions
``begin``         creates the record for a new execution
``continuation``  carries a change over from the previous record
``comparison``    decides whether two deployments are the same change
``follow``        updates a record from what ECS shows
``stop``          rolls back, holds or withdraws a deployment
``irreversible``  detects upgrades that can't be rolled back
``rejections``    remembers the last version that failed
``history``       accepts a good version, and keeps the earlier ones
================  ================================================================
"""
