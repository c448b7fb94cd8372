"""A fake AWS account whose cluster has no guard installed yet."""

from guard_tests.cli.guarded_account import GuardedAccount
from tests.adapters.aws.api import make_client_error


class UnguardedAccount(GuardedAccount):
    """Reports the guard's resources as missing. ``executions`` is the response to
    ListExecutions."""

    executions = make_client_error("StateMachineDoesNotExist")

    def _answers(self):
        missing = ("invoke", "get_item", "get_log_events")
        absent = dict.fromkeys(missing, make_client_error("ResourceNotFoundException"))
        lists = {
            "list_executions": self.executions,
            "list_tasks": {"taskArns": []},
            "list_task_definitions": {"taskDefinitionArns": []},
        }
        return super()._answers() | absent | lists
