"""Builds the notifications about listeners and members that the operator may want to check."""

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.failure import STATUS
from quorumshift.domain.messages.guard import Sender
from quorumshift.domain.messages.headlines import Event, Headline
from quorumshift.domain.messages.notice import Notification, compose_notification


def build_rerouted_notice(service: Sender, group: str) -> Notification:
    """Report that a listener forwarded to an empty target group, and has been repaired."""
    text = (
        "A listener was forwarding to an empty target group, so its requests failed. It now "
        f"forwards to {group}, which has the running tasks. The usual cause is a stack update that "
        "changed the stack's tags, so set tags only in environment.tags."
    )
    headline = Headline(Event.CLEANED_UP, "repaired a listener")
    return compose_notification(service, headline, DeployState(), text, (STATUS,))


def build_unknown_learner_notice(service: Sender, address: str) -> Notification:
    """Report an unreachable learner that quorumshift leaves in the cluster."""
    text = (
        f"The learner at {address} doesn't respond, and ECS lists no task of this service at that "
        "address, so it stays in the member list. Bring it back, or remove it if it's gone for "
        "good. quorumshift removes it only if a replacement voter may need its learner slot."
    )
    headline = Headline(Event.OTHER, "a member outside the service is unreachable")
    return compose_notification(service, headline, DeployState(), text, (STATUS,))


def build_unknown_member_removal_notice(service: Sender, address: str) -> Notification:
    """Report the removal of a member that may not have been one of the service's tasks."""
    text = (
        f"The member at {address} doesn't respond, and is being removed so that the cluster keeps "
        "its fault tolerance. ECS lists no task of this service at that address, but it forgets a "
        "stopped task after about an hour. If this member runs elsewhere, you have to add it again."
    )
    headline = Headline(Event.CLEANED_UP, "removing an unknown member")
    return compose_notification(service, headline, DeployState(), text, (STATUS,))
