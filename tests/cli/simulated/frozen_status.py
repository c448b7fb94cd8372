"""Records what ``status`` prints, without the parts that vary between runs."""

import json
import re
from unittest import mock

from tests.cli.simulated import on_call as scenarios

TIMES = re.compile(r"\d+:\d\d(:\d\d)?(?=Z|:| UTC)|(?<=T)\d{6}(?=Z)|\d{10}\.\d+")
"""The simulated time depends on how many calls the commands have made."""

OTHER_DOCUMENTS = ("cluster", "execution", "last", "nodes", "serving")
"""These have their own tests, so only their presence is recorded."""


def record(cli, situation):
    page, _ = cli._run(0, "status")
    status = cli.json(0, "status")
    status |= {key: "..." for key in OTHER_DOCUMENTS if status[key]}
    return f"# {situation}\n{page}{json.dumps(status, sort_keys=True)}\n"


def lose_quorum(cli):
    scenarios.suspend_invariants(cli)
    scenarios.hang(cli, *scenarios.voter_tasks(cli)[:2])


def record_situations(show, folder):
    with (
        mock.patch("getpass.getuser", return_value="operator"),
        mock.patch("socket.gethostname", return_value="laptop"),
    ):
        return TIMES.sub("TIME", "\n".join(show(folder)))
