"""The embedded AWS: moto's server on the stage's own address, with the engines that move it."""

from __future__ import annotations

import contextlib
import functools
import io
import logging
import os
import socket
import threading
import traceback
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Protocol

from awsstage.autoscaling.engine import ScalingEngine
from awsstage.autoscaling.scaling_tags import ScalingTagsEngine
from awsstage.cloudformation.engine import CloudFormationEngine
from awsstage.cloudwatch.log_pages import LogPagesEngine
from awsstage.codebuild.builds import BuildsEngine
from awsstage.core.calls import (
    CallLog,
    iam_action,
    identify_operation,
    parse_error_code,
    parse_signature,
)
from awsstage.core.outage import UNAVAILABLE, Outage
from awsstage.core.permissions import DENIED, cluster_of, denial, is_removed, needed, refusal
from awsstage.core.quick import import_moto
from awsstage.core.speedups import install_moto_speedups
from awsstage.core.unsupported import (
    INTERNAL_ERROR_CODE,
    UNSUPPORTED_ERROR_CODE,
    HttpResponse,
    Refused,
    UnsupportedFeaturesEngine,
    build_error_response,
    describe_unsupported_operation,
)
from awsstage.core.world import AWS_PORT, REGION, World
from awsstage.ecr.tags import TagsEngine
from awsstage.eventbridge.events import EventsEngine
from awsstage.eventbridge.schedules import SchedulesEngine
from awsstage.iam import web_identity
from awsstage.iam.simulator import SimulatorEngine
from awsstage.lambdas.engine import LambdaEngine
from awsstage.quotas.engine import QuotasEngine, UsesFargate
from awsstage.s3.bucket_tags import BucketTagsEngine
from awsstage.s3.copy_checksums import CopyChecksumEngine
from awsstage.sns.notifications import NotificationsEngine
from awsstage.sqs.queues import QueuesEngine
from awsstage.stepfunctions.engine import StepFunctionsEngine
from awsstage.vpc.network import HasTasks, NetworkEngine

_log = logging.getLogger("awsstage")
_IN_TURNS = (
    *("dynamodb", "ec2", "ecr", "elasticloadbalancing"),
    *("iam", "logs", "monitoring", "secretsmanager"),
)
"""Their calls are answered one at a time, because moto has no lock around its records. A service
whose call may wait for another call, as a long poll does, must not be among them."""


class Engine(Protocol):
    """A part that makes moto's dead records move."""

    def install(self) -> None:
        """Replace what has to be replaced in moto; once a process, before the server starts."""

    def start(self) -> None:
        """Start threads and children; the server is up."""

    def stop(self) -> None:
        """End them."""


class EmbeddedAws:
    """moto and ``engines``, listening on ``world.endpoint``. One a process: moto's state is global.

    ``calls`` records every API call; ``builds`` knows the commits that can be built; ``outage`` has
    it answer no function for a while; ``events`` can lose all events; ``iam`` has the policies of
    the organization.
    """

    def __init__(self, world: World, engines: Sequence[Engine] = ()) -> None:
        self.world = world
        self.calls = CallLog()
        self.network = NetworkEngine([one for one in engines if isinstance(one, HasTasks)])
        self.iam = SimulatorEngine()
        self.lambdas = LambdaEngine(world, self.calls, self.network)
        self.machines = StepFunctionsEngine(world, self.lambdas)
        self.builds = BuildsEngine(world)
        self.schedules = SchedulesEngine(world)
        self.events = EventsEngine(world)
        self.outage = Outage(world)
        self.engines: list[Engine] = [
            self.network,
            self.iam,
            self.lambdas,
            self.machines,
            self.events,
            self.schedules,
            self.builds,
            QuotasEngine(
                world, self.builds, [one for one in engines if isinstance(one, UsesFargate)]
            ),
            NotificationsEngine(world),
            QueuesEngine(world),
            CloudFormationEngine(world),
            ScalingEngine(world),
            ScalingTagsEngine(),
            TagsEngine(),
            BucketTagsEngine(),
            CopyChecksumEngine(),
            UnsupportedFeaturesEngine(),
            LogPagesEngine(),
            *engines,
        ]
        self._server: Any = None
        self._started: list[Engine] = []

    def start(self) -> None:
        """Come up. Raises ``RuntimeError`` when the port is taken."""
        with _listen(self.world.block.aws, AWS_PORT) as listening:
            self._settings()
            import_moto()
            install_moto_speedups()
            web_identity.install()
            for engine in self.engines:
                engine.install()
            gate = Gate(self.world, self.calls, self.outage, self.network)
            self._server = _server(listening, gate)
        threading.Thread(
            target=self._server.serve_forever, args=(0.05,), name="aws", daemon=True
        ).start()
        for engine in self.engines:
            engine.start()
            self._started.append(engine)

    def stop(self) -> None:
        """Stop the engines, the last one first, then the server; the port is free afterwards."""
        self.world.stopping.set()
        while self._started:
            self._started.pop().stop()
        if self._server is not None:
            self._server.shutdown()
            self._server.server_close()
            self._server = None

    def _settings(self) -> None:
        os.environ["MOTO_PORT"] = str(AWS_PORT)
        os.environ.setdefault("AWS_DEFAULT_REGION", REGION)
        handler = logging.FileHandler(self.world.directory / "aws.log")
        for name in ("werkzeug", "moto", "awsstage"):
            logger = logging.getLogger(name)
            logger.handlers = [handler]
            logger.propagate = False
            logger.setLevel(logging.WARNING)


class Gate:
    """The WSGI application around moto: records each call, refuses what the role of a function or a
    task does not grant or its network does not reach, and is loud where moto would not be."""

    def __init__(
        self, world: World, calls: CallLog, outage: Outage, network: NetworkEngine
    ) -> None:
        self._moto = _dispatcher()
        self._world = world
        self._calls = calls
        self._outage = outage
        self._network = network
        self._turns = {service: threading.Lock() for service in _IN_TURNS}

    def __call__(self, environ: dict[str, Any], start_response: Any) -> list[bytes]:
        body = environ["wsgi.input"].getvalue()
        signed = parse_signature(environ)
        name, caller = (
            identify_operation(environ, body, signed.signing_name),
            self._calls.caller(signed.key),
        )
        for listener in self._calls.listeners:
            listener(signed.key, iam_action(signed.service, name), environ, body)
        status, headers, answer = self._answer(environ, body, signed.service, name, caller)
        lower = {key.lower(): value for key, value in headers}
        self._calls.add(signed.service, name, caller, parse_error_code(status, lower, answer))
        start_response(f"{status} -", headers)
        return [answer]

    def _answer(
        self, environ: dict[str, Any], body: bytes, service: str, name: str, caller: str
    ) -> HttpResponse:
        if (nothing := self._outage.answer(caller, service)) is not None:
            return nothing
        if caller and is_removed(caller, self._calls.role(parse_signature(environ).key)):
            return build_error_response(
                environ, service, DENIED, f"the role of {caller} has been deleted"
            )
        try:
            if why := caller and self._network.why_unreached(caller, service):
                self._world.events.say("network", f"{caller} cannot reach {service}: {why}")
                return UNAVAILABLE
            task = self._world.task_roles.get(parse_signature(environ).key)
            for action in needed(iam_action(service, name), body) if caller or task else ():
                if task:
                    why = denial(*task, action, cluster_of(action, body))
                else:
                    why = refusal(caller, action)
                if why:
                    self._world.events.say("error", why, service=service, operation=name)
                    return build_error_response(environ, service, DENIED, why)
            with self._turns.get(service) or contextlib.nullcontext():
                status, headers, answer = _run(self._moto, environ)
        except NotImplementedError as error:
            return self._missing(environ, service, name, str(error))
        except Refused as error:
            return build_error_response(environ, service, error.code, str(error))
        except Exception as error:  # noqa: BLE001 # whatever moto raises must become an answer
            _log.error("%s:%s\n%s", service, name, traceback.format_exc())
            said = (
                f"{service}:{name} caused an internal error in the AWS simulator: "
                f"{type(error).__name__}: {error}"
            )
            said += f" (traceback: {self._world.directory / 'aws.log'})"
            self._world.events.say("error", said, service=service, operation=name)
            return build_error_response(environ, service, INTERNAL_ERROR_CODE, said)
        if status == 404 and service != "s3" and _has_no_code(answer):
            return self._missing(environ, service, name, "no such path")
        return status, headers, answer

    def _missing(self, environ: dict[str, Any], service: str, name: str, why: str) -> HttpResponse:
        said = describe_unsupported_operation(service, name, why)
        self._world.events.say("error", said, service=service, operation=name)
        return build_error_response(environ, service, UNSUPPORTED_ERROR_CODE, said)


def _dispatcher() -> Callable[..., Iterable[bytes]]:
    """moto's own, which lists moto's folder for each request; this one does so once a host."""
    from moto.moto_server.werkzeug_app import DomainDispatcherApplication, create_backend_app

    class Dispatcher(DomainDispatcherApplication):
        @functools.cache  # noqa: B019 # there is one of these, and it lives as long as the process
        def get_backend_for_host(self, host: str | None) -> Any:
            return super().get_backend_for_host(host)

    return Dispatcher(create_backend_app)


def _has_no_code(body: bytes) -> bool:
    """moto's services say what they did not find; its routing answers a page, or nothing."""
    return not body or b"<!doctype html>" in body[:100].lower()


def _run(app: Callable[..., Iterable[bytes]], environ: dict[str, Any]) -> HttpResponse:
    head: list[Any] = []

    def start_response(status: str, headers: list[tuple[str, str]], _: Any = None) -> Any:
        head[:] = [int(status.split()[0]), headers]

    chunks = app(environ, start_response)
    try:
        body = b"".join(chunks)
    finally:
        if (close := getattr(chunks, "close", None)) is not None:
            close()
    return head[0], head[1], body


def _listen(address: str, port: int) -> socket.socket:
    listening = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        listening.bind((address, port))
    except OSError as error:
        listening.close()
        raise RuntimeError(
            f"the AWS simulator cannot listen on {address}:{port}: {error.strerror}. Stop the "
            f"process that is using the port (see `ss -ltnp 'sport = :{port}'`)."
        ) from error
    listening.listen(128)
    return listening


def _server(listening: socket.socket, app: Gate) -> Any:
    from werkzeug.serving import make_server

    address, port = listening.getsockname()
    server = make_server(
        address,
        port,
        app,
        threaded=True,
        request_handler=_handler(),
        fd=listening.fileno(),
    )
    server.daemon_threads = True  # ty: ignore[missing-attribute] # of the threading mix-in
    return server


def _handler() -> type[Any]:
    """werkzeug closes every connection after one answer, because it does not read what a handler
    left unread. This one reads the whole request first, and so can keep connections."""
    from moto.moto_server.werkzeug_app import MotoRequestHandler

    class Handler(MotoRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True
        wbufsize = 1 << 16

        def handle_expect_100(self) -> bool:
            proceed = bool(super().handle_expect_100())
            self.wfile.flush()
            return proceed

        def run_wsgi(self) -> None:
            self.environ = environ = self.make_environ()
            environ["wsgi.input"] = io.BytesIO(self._whole(environ))
            status, headers, body = _run(self.server.app, environ)
            self.send_response(status)
            for name, value in headers:
                if name.lower() != "content-length" or self.command == "HEAD":
                    self.send_header(name, value)
            if self.command != "HEAD":
                self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(body)
            self.wfile.flush()

        def finish(self) -> None:
            # Closing flushes the response again, which fails if the client has timed out.
            with self.rfile, contextlib.suppress(ConnectionError):
                super().finish()

        def _whole(self, environ: dict[str, Any]) -> bytes:
            if environ.get("wsgi.input_terminated"):
                body = bytes(environ["wsgi.input"].read())
                environ.pop("HTTP_TRANSFER_ENCODING", None)
                environ["CONTENT_LENGTH"] = str(len(body))
                return body
            return bytes(self.rfile.read(int(environ.get("CONTENT_LENGTH") or 0)))

        def log_request(self, code: Any = "-", size: Any = "-") -> None:
            """The record of calls has it."""

    return Handler
