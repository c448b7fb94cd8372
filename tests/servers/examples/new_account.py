"""Steps for ``test_from_a_repository.py`` that test a new account's Lambda quota and our roles."""

from collections import defaultdict

from awsstage.lambdas.environment import build_service_failure
from quorumshift.names import HOOKS, WATCHDOG
from quorumshift_rehearsal.waiting import wait_for

THROTTLED, FAILED, SUCCEEDED = "throttled", "failed", "succeeded"


def throttle_first_calls(account):
    """Have Lambda throttle each function's next invocation, as it does when the account is busy.
    Return the outcomes of each function's invocations from now on."""
    outcomes = defaultdict(list)

    def build_wrapper(history):
        def wrapper(event, invoke):
            if not history:
                history.append(THROTTLED)
                return build_service_failure("Lambda.TooManyRequestsException", "Rate Exceeded.")
            outcome = invoke()
            history.append(FAILED if outcome.failed else SUCCEEDED)
            return outcome

        return wrapper

    for function in account.world.client("lambda").list_functions()["Functions"]:
        name = function["FunctionName"]
        account.aws.lambdas.around(name, build_wrapper(outcomes[name]))
    return outcomes


def abandon_a_deployment(account, terminal, outcomes):
    """Stop an execution, so that the watchdog must roll its deployment back. Check that it was
    retried, like the hooks and the workflow's steps before it."""
    names, machines = account.configuration.names, account.world.client("stepfunctions")
    tasks = account.list_tasks()
    terminal.run("quorumshift deploy --yes --approval --no-wait --execution-name abandoned")
    terminal.run("quorumshift watch abandoned --wait-until approval")
    (machine,) = (
        machine["stateMachineArn"]
        for machine in machines.list_state_machines()["stateMachines"]
        if machine["name"] == names.deploy
    )
    machines.stop_execution(
        executionArn=machine.replace("stateMachine", "execution") + ":abandoned"
    )

    def has_cleaned_up():
        return SUCCEEDED in outcomes[names.function(WATCHDOG)] and account.list_tasks() == tasks

    wait_for(account.world, has_cleaned_up, "the watchdog's rollback", 1200)
    for function in (*HOOKS, WATCHDOG, "CreateDeployment", "PollDeployment", "Act"):
        history = outcomes[names.function(function)]
        assert (history[0], SUCCEEDED in history) == (THROTTLED, True), function


def recover_a_total_loss(account, terminal):
    """Lose every task, and restore the latest snapshot."""
    terminal.run("quorumshift snapshot --save")
    lost = account.list_tasks().keys()
    for task in lost:
        account.ecs.kill(task)

    def list_new_locks():
        return [locked for task, locked in account.list_tasks().items() if task not in lost]

    wait_for(account.world, lambda: len(list_new_locks()) == 3, "new tasks", 600)
    assert "Restored s3://" in terminal.run("quorumshift recover --confirm orders")
    wait_for(account.world, lambda: list_new_locks() == [True] * 3, "three locked voters", 1200)


def check_that_wrong_policies_fail(recording):
    """Remove a grant of the functions and one of the job, then break a resource and a condition."""
    for old, new, denied in (
        ('"dynamodb:PutItem"', '"dynamodb:Scan"', "dynamodb:PutItem"),
        ('"states:StartExecution"', '"states:TestState"', "github"),
        ("orders-owner", "orders-other", "dynamodb:GetItem"),
        ("ecs-tasks.amazonaws.com", "ec2.amazonaws.com", "iam:PassRole"),
    ):
        denials = recording.list_denials(lambda policy, a=old, b=new: policy.replace(a, b))
        assert any(denied in denial for denial in denials), (old, denials)
