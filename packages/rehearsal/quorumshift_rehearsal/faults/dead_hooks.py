"""Injects faults that keep a lifecycle hook from reporting a result.

A killed hook dies mid-run, like a Lambda function that runs out of memory. Lambda retries
CodeDeploy's invocation twice, and the retries are killed too. The failure record then goes to the
function's on-failure destination, where the watchdog reports the result. ECS treats a killed hook
as failed.

A silenced hook returns ``IN_PROGRESS`` every time, so ECS waits until the hook times out.
"""

from awsstage.core.limits import LoadAwareTimeout
from awsstage.core.world import World
from awsstage.lambdas.code import build_zip_package
from awsstage.lambdas.queue import RETRY_SECONDS
from awsstage.server import EmbeddedAws
from quorumshift.names import Names, get_handler_module
from quorumshift_rehearsal.faults.moments import Phase
from quorumshift_rehearsal.waiting import NotSeen

SILENT_HOOK = "BeforeAllowTraffic"
_ALWAYS_IN_PROGRESS_CODE = """
def handler(event, context):
    return {"hookStatus": "IN_PROGRESS", "callBackDelay": 30}
"""
HOOK_BY_PHASE = {Phase.BEFORE: "BeforeAllowTraffic", Phase.AFTER: "AfterAllowTraffic"}
BEGIN_SECONDS = 20.0
"""Real time to wait for the hook to start."""
_POLL_SECONDS = 0.002


def silence_hook(world: World, names: Names) -> None:
    """Replace a hook's code with a handler that always returns ``IN_PROGRESS``, like a bad
    release."""
    function = names.function(SILENT_HOOK)
    file = f"{get_handler_module(SILENT_HOOK).replace('.', '/')}.py"
    package = build_zip_package({file: _ALWAYS_IN_PROGRESS_CODE})
    world.client("lambda").update_function_code(FunctionName=function, ZipFile=package)
    world.events.say("fault", f"the Lambda function {function} will never return a final result")


def kill_hook(
    world: World, aws: EmbeddedAws, names: Names, phase: Phase, *, tried_again: bool
) -> None:
    """Send SIGKILL to the hook that runs in ``phase``, as soon as it has made an AWS API call.

    With ``tried_again``, also kill Lambda's two retries. Raises :class:`NotSeen` if the hook
    doesn't start, or finishes before it can be killed.
    """
    function = names.function(HOOK_BY_PHASE[phase])
    timeout = LoadAwareTimeout(BEGIN_SECONDS)
    earlier_calls = len(aws.calls.all())  # ECS also invoked the hook at service creation
    while not any(call.caller == function for call in aws.calls.all()[earlier_calls:]):
        if timeout.is_over() or world.stopping.wait(_POLL_SECONDS):
            raise NotSeen(f"{function} made no AWS API call within {BEGIN_SECONDS:.0f} s")
    if not aws.lambdas.kill(function):
        raise NotSeen(f"{function} finished before it could be killed")
    message = f"killed the running Lambda function {function}"
    world.events.say("fault", message, function=function)
    if not tried_again:
        return
    for pause in RETRY_SECONDS:
        timeout = LoadAwareTimeout(world.real(pause) + BEGIN_SECONDS)
        while not aws.lambdas.kill(function):
            if timeout.is_over() or world.stopping.wait(_POLL_SECONDS):
                raise NotSeen(f"Lambda did not retry {function}")
        world.events.say("fault", f"{message} again", function=function)
