"""Simulates CloudFormation's stacks and change sets.

``operations.py`` starts each operation, ``waiting.py`` makes a creation wait for an ECS service,
and ``update.py`` updates and rolls back. EventBridge gets only an operation's final status. The
unusual cases behave as follows.

Change sets and creations:

- A change set that imports a missing export is created. If the export is still missing when the
  change set is executed, the stack rolls back. This is inferred from users' reports about AWS.
- If a property that requires replacement refers to an attribute of a modified resource, the change
  set reports ``Replacement`` as ``Conditional``, as it does for a custom resource's properties.
- Only the wait for an ECS service counts towards ``TimeoutInMinutes``, or towards the default of
  three hours. The timeout is at least one real minute.
- If a creation through ``World.client`` fails, its resources remain.

Updates:

- An update that passes no ``RoleARN`` keeps the stack's role. Its permissions aren't checked.
- A removed or replaced resource is deleted at the end, unless its policy retains it. A failed
  deletion doesn't fail the update.
- An update fails if a custom-named resource needs replacement, unless the name changes too.
- An update fails if it changes or removes an imported export. If the new value refers to a
  resource, it fails after the resources have been updated. Otherwise, it fails before anything
  changes, but AWS may not check that early.
- If the rollback fails, the stack ends in ``UPDATE_ROLLBACK_FAILED``. ``ContinueUpdateRollback``
  resumes at the failed resource, or skips it.
- A custom resource that is rolled back gets an ``Update`` request with the old and new properties
  swapped. If it had returned a new physical ID, it gets only a ``Delete`` request for that ID.

Deletions:

- Deleting a stack during its creation cancels the creation.
- A stack whose export is imported returns to its previous status, and one with termination
  protection rejects the request.
- A stack whose load balancer has deletion protection ends in ``DELETE_FAILED``.

Differences from AWS:

- A rollback skips the resource whose update failed, unless it's a custom resource.
- An update registers a new task definition revision even if only its tags change.
- A change set reports replacements only for the types that the simulator can replace.
- A stack's deletion stops at the first resource that fails.
- Deleting an ECS service also stops its protected tasks, unless
  ``stage.ecs.uncertain.protects_deleted`` is set.

A custom resource's function can call ``DescribeStacks`` to distinguish a creation, an update and a
rollback, and its response is limited to 4,096 bytes. As on AWS, ``GetTemplate`` returns ``?`` for
each character that isn't ASCII, and ``DescribeStacks`` without a stack name needs
``cloudformation:ListStacks``.
"""
