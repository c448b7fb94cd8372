"""Lets a task read its own address from the task metadata endpoint, as it would on Fargate."""

import json
import os
import urllib.request

METADATA_URI_VARIABLE = "ECS_CONTAINER_METADATA_URI_V4"


def own_address() -> str:
    """Return the private address of the task that this process belongs to."""
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with without_proxy.open(os.environ[METADATA_URI_VARIABLE]) as response:
        return str(json.load(response)["Networks"][0]["IPv4Addresses"][0])
