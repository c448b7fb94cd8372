"""Tests the rehearsal fault that keeps a lifecycle hook from ever finishing."""

import json

from awsstage.core.world import World
from awsstage.lambdas.code import build_zip_package
from quorumshift.names import Names, get_handler_module
from quorumshift_rehearsal.faults.dead_hooks import SILENT_HOOK, silence_hook


def test_silenced_hook_returns_in_progress_on_every_later_call(world: World, role: str) -> None:
    names, client = Names("silent"), world.client("lambda")
    function, file = (
        names.function(SILENT_HOOK),
        f"{get_handler_module(SILENT_HOOK).replace('.', '/')}.py",
    )
    code = "def handler(event, context): return {'hookStatus': 'SUCCEEDED'}"
    client.create_function(
        FunctionName=function,
        Role=role,
        Runtime="python3.14",
        Handler=f"{get_handler_module(SILENT_HOOK)}.handler",
        Code={"ZipFile": build_zip_package({file: code})},
    )

    def says() -> str:
        answer = client.invoke(FunctionName=function, Payload=b"{}")
        return str(json.load(answer["Payload"])["hookStatus"])

    assert says() == "SUCCEEDED"
    silence_hook(world, names)
    assert [says(), says()] == ["IN_PROGRESS"] * 2
