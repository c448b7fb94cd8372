"""The logic behind the Lambda handlers. It uses the domain for decisions and the ports for I/O.

There is one package for each job, and each uses only those below it. A job's objects are built in
the module of ``wiring/`` that has its name.

==============  ===================================================================
``recovery``    Restores a cluster that has lost its quorum or its data
``repairs``     Keeps a cluster healthy between deployments
``deployment``  Deploys a release with blue/green, and rolls it back
``backups``     Saves snapshots, and tests that they can be restored
``cluster``     Observes the nodes, locks the voters, and moves the votes
``retries``     Retries the calls that AWS doesn't answer
==============  ===================================================================
"""
