"""Provides a service's revisions, ECR images and deployment history, backed by moto."""

import json
from types import SimpleNamespace

from quorumshift import registry
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecr import EcrImages
from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
from quorumshift.adapters.aws.keep_revision import keep_revision
from quorumshift.domain.deployment.metadata import append_metadata, build_metadata, parse_metadata
from quorumshift.domain.deployment.serving import SuccessfulDeployment
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.request.provenance import (
    RECORD_LABEL,
    SETTINGS_LABEL,
    STACK_TAG,
    name_record_family,
)
from quorumshift.domain.request.request import parse_request
from quorumshift.domain.serialization import key_of, stored_fields, to_json
from quorumshift.report.model.execution import Revision
from quorumshift.usecases.deployment.stack_settings import MAX_REVISIONS_FOR_ADVICE, StackSettings
from quorumshift.wiring import Wiring
from tasks import register_task_definition
from tests.adapters.aws.loopback import get_shared_session
from tests.sample import SETTINGS

OWN_REPOSITORY = "123456789012.dkr.ecr.us-east-1.amazonaws.com/app"
MANIFEST = "application/vnd.oci.image.manifest.v1+json"


class Account:
    """An account whose service runs ``app:1``, which refers to the image ``old`` by ``tag``.

    ``old``: that image's digest.
    ``live``, ``runs``: the ARN of the serving revision, and the digest of the serving image.
    ``deployed``: the successful deployments, newest first.
    """

    engine = registry.engine("codedeploy")
    server_kind = registry.server_kind("etcd")
    settings = SETTINGS
    upgrades_to_refuse = Wiring.upgrades_to_refuse

    def __init__(self, tag="latest"):
        self.ecs, self.ecr = (
            Client(
                lambda name=name: get_shared_session().create_client(name, region_name="us-east-1")
            )
            for name in ("ecs", "ecr")
        )
        self.ecr.create_repository(repositoryName="app")
        self.old = self.runs = self.push("old")
        self.live, self.deployed = self.register(f"{OWN_REPOSITORY}:{tag}"), []
        self.images = EcrImages(self.ecr, OWN_REPOSITORY)
        self.definitions = EcsTaskDefinitions(
            self.ecs,
            "app",
            "app",
            lambda: self.live,
            lambda: self.deployed,
            None,
            lambda _: self.runs,
        )

    def push(self, name):
        """Push an image with the tag ``name``, move ``latest`` to it, and return its digest."""
        manifest = {"schemaVersion": 2, "mediaType": MANIFEST, "layers": [], "is": name}
        digest = "sha256:" + name.encode().hex().ljust(64, "0")
        image = {"repositoryName": "app", "imageManifest": json.dumps(manifest)}
        for tag in (name, "latest"):  # moto deletes an image that has lost its last tag
            self.ecr.put_image(**image, imageTag=tag, imageDigest=digest)
        return digest

    def register(self, image, tags=(), **container_settings):
        """Register a revision outside the stack, and return its ARN."""
        container = {"name": "app", "image": image, "memory": 64, **container_settings}
        response = self.ecs.register_task_definition(
            family="app", containerDefinitions=[container], tags=list(tags)
        )
        return response["taskDefinition"]["taskDefinitionArn"]

    def update_stack(self, image_tag="old", **variables):
        """Register and record a revision as the stack does."""
        return self.record(self.update_old_stack(image_tag, **variables))

    def record(self, arn, hashes=None):
        """Record ``arn`` as the stack's latest revision. Stacks up to 0.11.0 have no ``hashes``."""
        labels = {RECORD_LABEL: arn}
        if hashes is not None:
            labels[SETTINGS_LABEL] = json.dumps(hashes)
        record = {"name": "record", "image": "-", "memory": 6, "dockerLabels": labels}
        self.ecs.register_task_definition(
            family=name_record_family("app"), containerDefinitions=[record]
        )
        return arn

    def update_old_stack(self, image_tag="old", **variables):
        """Register a revision as a 0.7.0 stack does. ``app:1`` is unmarked, as 0.6.0 left it."""
        environment = [{"name": name, "value": value} for name, value in variables.items()]
        tags = [{"key": STACK_TAG, "value": image_tag}]
        return self.register(f"{OWN_REPOSITORY}:{image_tag}", tags, environment=environment)

    def update_service(self):
        """Update the service as CloudFormation does, after the stack's custom resource."""
        ecs = get_shared_session().create_client("ecs", region_name="us-east-1")
        running = {"name": "app", "imageDigest": self.runs}
        task = {"createdAt": 1, "taskDefinitionArn": self.live, "containers": [running]}
        service = {"status": "ACTIVE", "taskDefinition": self.live}
        ecs.describe_services = lambda **_: {"services": [service]}
        ecs.list_tasks = lambda **_: {"taskArns": ["task"]}
        ecs.describe_tasks = lambda **_: {"tasks": [task]}
        keep_revision(ecs, {"Cluster": "app", "Service": "app", "Family": "app"})
        self.live = self.definitions.resolve(f"app:{self.definitions.latest_number()}")
        self.runs = self.images.resolve(self.definitions.image(self.live)).partition("@")[2]

    def release(self, tag, **request):
        """Push and deploy a new image, and return its digest."""
        digest = self.push(tag)
        self.deploy(image=tag, **request)
        return digest

    @property
    def variables(self):
        """The serving revision's environment variables."""
        (container,) = self.definitions.contents(self.live)["containerDefinitions"]
        return {variable["name"]: variable["value"] for variable in container["environment"]}

    @property
    def pending(self):
        """The message about stack settings that haven't been deployed, or an empty string."""
        return StackSettings(
            self.definitions, self.live, MAX_REVISIONS_FOR_ADVICE
        ).describe_pending()

    def deploy(self, **request):
        """Run the step that chooses the revision, and record a successful deployment.

        The result has the deployed revision in ``to``, and the warnings in ``warns``.
        """
        state = {"request": to_json(parse_request(request, "config"))}
        if "source" in request:  # the test has pushed the commit's image
            state["build"] = {"image": self.images.resolve(request["source"]["commit"])}
        revision = state["revision"] = register_task_definition.handler(state, None)
        assert revision.keys() <= {*map(key_of, stored_fields(Revision))}, (
            "the schema must name each key"
        )
        metadata = build_metadata(
            "e",
            revision["to"],
            revision["from"],
            irreversible=DeployState.read(state).irreversible,
            previous_digest=revision.get("serves", ""),
        )
        metadata = parse_metadata(append_metadata("x" * 200, metadata))
        assert metadata.unread == ()
        self.deployed.insert(
            0,
            SuccessfulDeployment(
                metadata.revision,
                metadata.previous_revision,
                metadata.irreversible,
                metadata.previous_digest,
            ),
        )
        self.live = revision["to"]
        self.runs = self.images.resolve(self.definitions.image(self.live)).partition("@")[2]
        return SimpleNamespace(
            to=self.live.rpartition("/")[2], warns=" ".join(revision.get("warnings", ()))
        )
