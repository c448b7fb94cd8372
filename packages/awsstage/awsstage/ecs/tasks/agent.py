"""Simulates the Fargate agent, which serves task metadata (version 4) and task role credentials.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/task-metadata-endpoint-v4-fargate.html
"""

import json
import socketserver
import threading
import weakref
from datetime import datetime, timedelta
from http.server import BaseHTTPRequestHandler
from typing import Any

from awsstage.core import task_metadata
from awsstage.core.world import World
from awsstage.ecs.tasks.record import RUNNING, TaskRecord, now

CREDENTIALS_LIFETIME = timedelta(hours=6)


class Agent:
    """One HTTP server for all tasks, on the same address as the simulated AWS API."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._tasks: weakref.WeakValueDictionary[str, TaskRecord] = weakref.WeakValueDictionary()
        self._server: socketserver.ThreadingTCPServer | None = None

    def start(self) -> None:
        """Start serving on a free port, in a background thread."""
        handle_get = self._handle_get

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                status, document = handle_get(self.path)
                body = json.dumps(document, default=_format_timestamp).encode()
                self.send_response(status)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, format: str, *args: object) -> None:
                """Suppress the request log."""

        self._server = _Server((self._world.block.aws, 0), Handler)
        serve = self._server.serve_forever
        threading.Thread(target=serve, args=(0.1,), name="ecs-agent", daemon=True).start()

    def stop(self) -> None:
        """Stop listening."""
        if self._server is not None:
            self._server.shutdown()
            self._server.server_close()

    def admit(self, task: TaskRecord) -> dict[str, str]:
        """Register a task, and return the environment variables that point it at this server. A
        task without a task role gets no credentials."""
        assert self._server is not None
        self._tasks[task.id] = task
        url = f"http://{self._world.block.aws}:{self._server.server_address[1]}"
        variables = {task_metadata.METADATA_URI_VARIABLE: f"{url}/v4/{task.id}"}
        if task.task_definition.get("taskRoleArn"):
            variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = f"{url}/v2/credentials/{task.id}"
        return variables

    def _handle_get(self, path: str) -> tuple[int, dict[str, Any]]:
        """Return the HTTP status and JSON document for a request path."""
        match path.strip("/").split("/"):
            case ["v4", task_id] if task := self._tasks.get(task_id):
                return 200, _build_container_metadata(task)
            case ["v4", task_id, "task"] if task := self._tasks.get(task_id):
                return 200, _build_task_metadata(task)
            case ["v2", "credentials", task_id] if task := self._tasks.get(task_id):
                return 200, self._issue_credentials(task)
        return 404, {
            "error": f"{path}: "
            f"the stage serves ${task_metadata.METADATA_URI_VARIABLE} and its /task"
        }

    def _issue_credentials(self, task: TaskRecord) -> dict[str, Any]:
        """Return fake credentials, and record which role and task their access key belongs to."""
        key = f"ASIA{task.id[:16].upper()}"
        role = task.task_definition.get("taskRoleArn", "")
        self._world.task_roles[key] = (role, task.id)
        return {
            "AccessKeyId": key,
            "SecretAccessKey": "rehearsal",
            "Token": "rehearsal",
            "RoleArn": role,
            "Expiration": now() + CREDENTIALS_LIFETIME,
        }


class _Server(socketserver.ThreadingTCPServer):
    """Used instead of ``HTTPServer``, which looks up its own address in DNS."""

    daemon_threads = True
    request_queue_size = 128

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore the error, because a task may be killed in the middle of a request."""


def _format_timestamp(time: datetime) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def _build_task_metadata(task: TaskRecord) -> dict[str, Any]:
    definition = task.task_definition
    cpu, memory = definition.get("cpu", ""), definition.get("memory", "")
    is_numeric = cpu.isdigit() and memory.isdigit()  # and not "1 vCPU"
    return {
        "Cluster": task.cluster_arn,
        "TaskARN": task.arn,
        "Family": definition["family"],
        "Revision": str(definition["revision"]),
        "ServiceName": task.service,
        "DesiredStatus": task.desired_status,
        "KnownStatus": RUNNING,
        "Limits": {"CPU": int(cpu) / 1024, "Memory": int(memory)} if is_numeric else {},
        "PullStartedAt": task.times.get("pullStartedAt"),
        "PullStoppedAt": task.times.get("pullStoppedAt"),
        "AvailabilityZone": task.place.zone,
        "LaunchType": "EC2" if task.instance else "FARGATE",
        "Containers": [_build_container_metadata(task)],
    }


def _build_container_metadata(task: TaskRecord) -> dict[str, Any]:
    described = task.describe()["containers"][0]
    labels = {
        "cluster": task.cluster_arn,
        "container-name": described["name"],
        "task-arn": task.arn,
        "task-definition-family": task.task_definition["family"],
        "task-definition-version": str(task.task_definition["revision"]),
    }
    mode = task.task_definition.get("networkMode") or "bridge"
    started = task.times.get("startedAt", now())  # a program may ask before ECS has noted it
    return {
        "DockerId": described["runtimeId"],
        "Name": described["name"],
        "DockerName": described["name"],
        "Image": described["image"],
        "ImageID": task.image_digest,
        "Labels": {f"com.amazonaws.ecs.{name}": value for name, value in labels.items()},
        "DesiredStatus": task.desired_status,
        "KnownStatus": RUNNING,
        "CreatedAt": started,
        "StartedAt": started,
        "Type": "NORMAL",
        "ContainerARN": described["containerArn"],
        # AWS reports no address in host mode. A simulated task needs one, because it shares this
        # machine with other tasks and so can't listen on all addresses.
        "Networks": [
            {"NetworkMode": mode, "IPv4Addresses": [task.own_address], "AttachmentIndex": 0}
        ],
    }
