"""Hooks that give no answer.

One is killed in the middle of its work, as Lambda does with a function that is out of memory.
Lambda tries a call of CodeDeploy twice more, and it dies again: the record of its death goes to the
function's on-failure destination, and the watchdog there answers. ECS takes a dead hook for a no.

Another one asks for more time whenever it is called. ECS waits for it until its time is over.
"""

from __future__ import annotations

from awsstage.core.limits import LoadAwareTimeout
from awsstage.core.world import World
from awsstage.lambdas.code import build_zip_package
from awsstage.lambdas.queue import RETRY_SECONDS
from awsstage.server import EmbeddedAws
from quorumshift.names import Names, get_handler_module
from quorumshift_rehearsal.faults.moments import Phase
from quorumshift_rehearsal.waiting import NotSeen

SILENT_HOOK = "BeforeAllowTraffic"
_SAYS = """
def handler(event, context):
    return {"hookStatus": "IN_PROGRESS", "callBackDelay": 30}
"""
HOOK_AT = {Phase.BEFORE: "BeforeAllowTraffic", Phase.AFTER: "AfterAllowTraffic"}
"""The hook that is asked at a moment."""
BEGIN_SECONDS = 20.0
_POLL_SECONDS = 0.002


def silence_hook(world: World, names: Names) -> None:
    """Give a hook code that asks ECS for more time whenever it is called, as a bad release of it
    would."""
    function, file = (
        names.function(SILENT_HOOK),
        f"{get_handler_module(SILENT_HOOK).replace('.', '/')}.py",
    )
    package = build_zip_package({file: _SAYS})
    world.client("lambda").update_function_code(FunctionName=function, ZipFile=package)
    world.events.say("fault", f"the Lambda function {function} will never return a final result")


def kill_hook(
    world: World, aws: EmbeddedAws, names: Names, at: Phase, *, tried_again: bool
) -> None:
    """SIGKILL for the hook that is asked at this moment, as soon as it has asked AWS something.
    ``tried_again``: Lambda calls it twice more.

    Raises :class:`NotSeen` when it did not begin, or ended before it could be killed.
    """
    function = names.function(HOOK_AT[at])
    limit = LoadAwareTimeout(BEGIN_SECONDS)
    before = len(aws.calls.all())  # ECS has asked this hook when it created the service, too
    while not any(call.caller == function for call in aws.calls.all()[before:]):
        if limit.is_over() or world.stopping.wait(_POLL_SECONDS):
            raise NotSeen(f"{function} made no AWS API call within {BEGIN_SECONDS:.0f} s")
    if not aws.lambdas.kill(function):
        raise NotSeen(f"{function} finished before it could be killed")
    said = f"killed the running Lambda function {function}"
    world.events.say("fault", said, function=function)
    for pause in RETRY_SECONDS if tried_again else ():
        limit = LoadAwareTimeout(world.real(pause) + BEGIN_SECONDS)
        while not aws.lambdas.kill(function):
            if limit.is_over() or world.stopping.wait(_POLL_SECONDS):
                raise NotSeen(f"Lambda did not retry {function}")
        world.events.say("fault", f"{said} again", function=function)
