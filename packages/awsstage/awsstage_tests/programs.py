"""Helpers for ECS services whose tasks run real programs."""

import json
import sys
import urllib.request
import uuid
from pathlib import Path

from awsstage.ecr import images
from awsstage.testing.service import PORT, until

SERVER = """
import json, os, socket, socketserver, sys, urllib.request
from http.server import BaseHTTPRequestHandler

class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        try:
            answer = eval(self.rfile.read(int(self.headers["Content-Length"])))
        except Exception as error:
            answer = f"{type(error).__name__}: {error}"
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

def get(url):
    return json.load(urllib.request.urlopen(url))

metadata = os.environ["ECS_CONTAINER_METADATA_URI_V4"]
address = get(metadata)["Networks"][0]["IPv4Addresses"][0]
socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer((address, 8080), Handler).serve_forever()
"""
"""A program that evaluates Python expressions inside its task."""
READY = {"command": ["CMD", "test", "-e", "ready"], "retries": 10, "startPeriod": 300}
"""A health check that passes once the task's disk has a file ``ready``."""


def define(
    service, entrypoint=(sys.executable, "-c", SERVER), env=None, role="", volumes=(), **container
):
    """Register a task definition that runs ``entrypoint``, and return its ARN."""
    tag = uuid.uuid4().hex[:8]
    image = images.push_program(service.world, service.name, tag, entrypoint, env or {})
    ports = [{"containerPort": PORT}]
    return service.ecs.register_task_definition(
        family=service.name,
        networkMode="awsvpc",
        cpu="256",
        memory="512",
        volumes=list(volumes),
        containerDefinitions=[{"name": "app", "image": image, "portMappings": ports, **container}],
        **({"taskRoleArn": role} if role else {}),
    )["taskDefinition"]["taskDefinitionArn"]


def launch(service, definition, count=1, **options):
    """Create the service without a load balancer, and return its first tasks once they have started
    or failed to start."""
    service.ecs.create_service(
        cluster=service.name,
        serviceName=service.name,
        taskDefinition=definition,
        desiredCount=count,
        launchType="FARGATE",
        networkConfiguration=service.network,
        **options,
    )
    return wait_for_started_tasks(service, count)


def wait_for_started_tasks(service, count):
    """Wait until ``count`` tasks have started or failed to start, and return them, oldest first."""

    def past_pending():
        tasks = service.engine.service(service.name, service.name).tasks()
        return [task for task in tasks if task.last_status in ("RUNNING", "STOPPED")]

    until(lambda: len(past_pending()) >= count)
    return sorted(past_pending(), key=lambda task: task.number)[:count]


def evaluate_in_task(task, expression):
    """Evaluate the expression in a task that runs ``SERVER``."""

    def post_expression():
        try:
            url = f"http://{task.address}:{PORT}"
            with urllib.request.urlopen(url, expression.encode()) as response:
                return [json.load(response)]
        except urllib.error.URLError:
            assert task.wanted, task.stopped_reason
            return None

    return until(post_expression)[0]


def get_task_directory(service, task):
    return service.world.directory / "tasks" / task.id


def is_process_alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False
