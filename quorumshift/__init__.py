"""Deploys consensus clusters on Amazon ECS without losing quorum.

There are two modes. The *blue/green pipeline* starts a new set of tasks, and hands the Raft votes
over to them before the old tasks stop. The *guard* uses ECS task scale-in protection to make a
rolling deployment replace one node at a time.

A state machine from the repository's ``workflows/`` folder invokes the Lambda
handlers in ``tasks/``, which call this package. The CDK app in ``infra/`` creates the AWS
resources. To follow a blue/green deployment, start at ``workflows/deploy.py``. The guard is a
package of its own, ``quorumshift_guard``, which this one finds through the registry.

Imports go from the top of this table to the bottom. ``scripts/imports.toml`` has the exact rules.

============  ==========================================================================
``cli``       The command line and the GitHub action
``selftest``  Tests either mode in an AWS account, using temporary services
``adopt``     Drafts a ``quorumshift.toml`` for a new or existing service
``install``   Creates, updates and deletes the stacks of either mode
``probe``     Tests undocumented AWS behaviour, and users' own Raft servers
``doctor``    Checks the prerequisites for a deployment
``report``    Formats status, plans and deployment history
``wiring``    Builds the objects that handlers and commands use, with a module per job
``engines``   The blue/green engines: CodeDeploy and ECS
``servers``   Support for each type of server, such as etcd
``updates``   Refuses stack updates that would harm the running service
``adapters``  Implements the ports with AWS, HTTP and gRPC
``usecases``  The logic behind the Lambda handlers, with a package for each job
``ports``     The interfaces for all I/O
``registry``  Looks up a server, an engine or a module of the guard by name
``config``    Reads and validates ``quorumshift.toml``
``domain``    Pure decision logic, such as assessing health and planning a handover
============  ==========================================================================

``launcher`` is separate from these layers. It runs in the server's container.
"""
