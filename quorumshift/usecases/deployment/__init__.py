"""Deploys a release with blue/green, and rolls it back.

The states of ``workflows/deploy.py`` and the lifecycle hooks in ``tasks/hooks/`` call this package.
The guard reuses the modules that validate a request, choose a revision and run a team's checks.

**A rollback is decided** by ``assess_deployment`` in ``domain/deployment/poll.py``, from what
``poll_deployment`` observes: the hooks' results, the alarms, the tasks and the cluster. The
``StopDeployment`` state then stops the deployment, and ``domain/deployment/rollback.py`` follows
the rollback to its end. The engine also rolls back if a hook fails (``hook_checks``). The rules for
a request are in ``domain/request/``, and ``usecases/cluster`` moves the votes.

Before the deployment:

=======================  =================================================================
``validate_request``     Validates the request, and chooses the optional states
``needless_rollback``    Refuses a rollback that would undo a good release
``required_safeguards``  Refuses a release if the stacks lack a safeguard that it requires
``ownership``            Lets only one execution deploy the service
``make_room``            Stops a running deployment that this one replaces
``revisions``            Chooses the task definition and the image
``stack_settings``       Finds the task settings that a stack update has left pending
``serving_image``        Tells whether the image stays the same
``verify_raft``          Waits for a healthy cluster
``data_search``          Makes sure that no task has data, if the deployment starts empty
``pre_deploy``           Runs the pre-deploy functions
``command_steps``        Runs the pre-deploy commands, as ECS tasks
``preflight``            Waits until no votes are moving
=======================  =================================================================

In the hooks:

======================  ================================================
``hooks``               Reports and logs a result for every invocation
``hook_checks``         The checks of each hook
``empty_start_checks``  The same for a deployment that starts empty
``listener_switch``     Confirms that the test listener reaches green
``trial_requests``      Sends the test requests
``default_trial``       Tests a team's own server that has no trial path
``custom_checks``       Runs the team's ``[[checks]]``
``approvals``           Waits for an approval, and delivers it
======================  ================================================

While it runs, and at its end:

======================  ===============================================================
``poll_deployment``     Polls the deployment and its rollback, and stops the deployment
``client_check``        Finds a green voter that fails its clients
``blue_repair``         Replaces crashed blue voters, with ``allowDegraded``
``routing_check``       Checks where the listeners send traffic
``deployment_stopper``  Implements ``quorumshift stop``
``ending``              Checks the outcome, releases the locks, and resumes scaling
======================  ===============================================================

The decisions are tested in ``tests/domain/deployment/`` (``test_poll.py`` and ``test_rollback.py``
for rollbacks), and these modules in ``tests/usecases/deployment/`` and ``tests/tasks/``.
``tests/workflows/`` runs whole deployments, and ``tests/crash/`` injects faults into them.
"""
