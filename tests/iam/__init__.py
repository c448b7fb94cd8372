"""Checks our IAM policies with an evaluator that we didn't write, npm's iam-simulate.

The simulated AWS compares only actions. So ``recording`` notes each call that a role makes,
``authorizations`` lists the actions, resources and condition keys that AWS checks for it, and
``evaluate.mjs`` evaluates those against the role's policies. iam-simulate is licensed under the
AGPL, so it must remain a test tool that ``scripts/servers.sh`` installs.
"""
