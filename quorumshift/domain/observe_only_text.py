"""Messages about a guard in observe-only mode (``deployment.observe_only``)."""

NOT_GUARDED = "NOT PROTECTED: the guard is in observe-only mode."
HOW_TO_GUARD = (
    "remove deployment.observe_only from the configuration file and run `quorumshift install`"
)
REFUSAL = (
    "the guard is in observe-only mode, so it cannot change the cluster or verify a deployment. "
    f"Use your deployment tool directly. To protect the cluster, {HOW_TO_GUARD}"
)
