"""What is said wherever a guard only observes (``deployment.observe_only``)."""

NOT_GUARDED = "NOTHING IS GUARDED: this guard only observes."
HOW_TO_GUARD = "remove deployment.observe_only from the file, and run `quorumshift install`"
REFUSAL = (
    "this guard only observes, so it neither changes the cluster nor judges a deployment. Use your "
    f"own tool alone; or, to guard the cluster, {HOW_TO_GUARD}"
)
