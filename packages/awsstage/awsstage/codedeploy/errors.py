"""The errors that fail a CodeDeploy API call, or end a deployment."""

from moto.codedeploy.exceptions import CodeDeployException


def refuse(code: str, message: str) -> CodeDeployException:
    """Return an API error with this CodeDeploy error code, for the caller to raise."""
    return CodeDeployException(code, message)


class EventFailed(Exception):
    """A lifecycle event failed, which fails the deployment.

    ``code``: the code in the deployment's ``errorInformation``.
    ``diagnostics``: the ``errorCode`` in the lifecycle event's diagnostics.
    """

    def __init__(self, code: str, message: str, diagnostics: str = "UnknownError") -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.diagnostics = diagnostics


class Interrupted(Exception):
    """The deployment was stopped, with a ``code`` such as ``MANUAL_STOP`` or ``ALARM_ACTIVE``.

    ``rollback``: whether to roll the deployment back.
    """

    def __init__(self, code: str, message: str, rollback: bool) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.rollback = rollback
