"""Refuses stack updates that would harm the running service.

CloudFormation changes target groups, security groups and IAM policies at once, while the tasks keep
their old settings until the next deployment. So every resource in our stacks depends on a custom
resource (``infra/update_check.py``) that can fail the update first. Each stack runs all the checks,
which means that the first stack refuses an edit even if the harm would be done in a later one.

================  ========================================================================
``requests``      Handles CloudFormation's requests
``template``      Checks that the template is neither a downgrade nor from a nameless file
``rules``         Lists the checks, and implements the short ones
``health``        Checks that the serving tasks pass a new health check
``outage_risks``  Checks that the edit doesn't make the next failure fatal
``access``        Checks that the revisions in use keep their secrets, images and KMS key
``connection``    Checks that the updated Lambda functions can still read the nodes
``model``         The edit, and the port through which the checks read the running service
``aws``           Implements that port
``inspection``    The part that runs inside the VPC, in the ``Observe`` function
================  ========================================================================
"""
