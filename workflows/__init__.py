"""The pipeline's two state machines. ``deploy`` runs a release from its build to its result, and
``handover`` moves the Raft votes. The guard deploys its own two under the same names.

Calls that create a deployment or revision are sent once, and found again by their marker. Every
other call may arrive twice. A notification is a state of its own, so its failure changes nothing.
"""
