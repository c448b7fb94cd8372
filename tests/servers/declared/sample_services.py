"""TODO"""

import json
import re

from tests.cli.running import run
from tests.engines.rolling.accounts import RollingAccount
from tests.engines.rolling.configuration_files import NODES


def printed(account, file):
    page = run(account, file, "doctor")[1]
    (lines,) = re.findall(r"in containerDefinitions:\n((?: +\{.*\n)+)", page)
    assert not re.search(r"[$%]\{", lines), "Terraform would fill that in"
    return json.loads(f"[{lines}]"), " ".join(page.split())


ALL = f"main/{','.join(NODES)}"


def running(image, port):
    account = RollingAccount(*NODES)
    for name in NODES:
        account.app_of(name).update(image=image, portMappings=[{"containerPort": port}])
    return account


def one_service(count=3, image="acme/own:1", ports=(), least=66, most=100, **container):
    account = RollingAccount("db")
    mapped = [{"containerPort": port} for port in ports]
    account.app_of("db").update(image=image, portMappings=mapped, environment=[])
    account.app_of("db").update(container)
    account.services["db"]["desiredCount"] = count
    account.services["db"]["deploymentConfiguration"].update(
        minimumHealthyPercent=least, maximumPercent=most
    )
    return account
