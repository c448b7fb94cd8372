"""The reasons that SnakeTron's gRPC API gives for rejecting a change.

The wording is fixed wherever an orchestrator must distinguish reasons. The legacy API defines only
``NOT_THE_LEADER``, and passes on other Raft errors unchanged.
"""

NOT_THE_LEADER = "Not the leader"
NOT_YET = "Not yet"
_PERMANENT_REASONS = {
    "too many learner": "Too many learners",
    "member not found": "No such member",
    "bad leader transferee": "Only a voter can lead",
}
"""The API's reason for each etcd error (api/v3rpc/rpctypes/error.go) that waiting won't fix."""


def format_refusal(error: Exception) -> str:
    """Prefix etcd's error with the API's reason, which is ``NOT_YET`` unless it's permanent."""
    message = str(error)
    reason = next(
        (reason for text, reason in _PERMANENT_REASONS.items() if text in message), NOT_YET
    )
    return f"{reason}: {message}"
