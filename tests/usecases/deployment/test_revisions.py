"""Tests which revision and image a request deploys, using the real adapters on moto.

The service starts on ``app:1``, whose tag ``latest`` points to the digest ``account.old``. ``push``
moves that tag, ``account.runs`` is the serving digest, and ``account.live`` is the serving revision
(see revision_account.py).

The initial image is also tagged ``old``. ``register`` adds the next revision, and ``cpu=1`` only
makes it differ. ``deploy`` takes a request, and returns the revision (``to``) and the warnings
(``warns``). ``asServed`` requests the digest that a revision ran. In the history,
``SuccessfulDeployment(3, 2, False, digest)`` means that app:3 reversibly replaced app:2, which ran
``digest``.
"""

import pytest
from moto import mock_aws

from quorumshift import registry
from quorumshift.adapters.aws.ecr import EcrImages
from quorumshift.domain.deployment.serving import SuccessfulDeployment
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.images import is_mutable
from quorumshift.domain.request.request import parse_request
from quorumshift.usecases.deployment.revisions import RevisionChooser
from tasks import register_task_definition
from tests.usecases.deployment.revision_account import OWN_REPOSITORY, Account


@pytest.fixture
def account(monkeypatch):
    with mock_aws():
        fake_account = Account()
        monkeypatch.setattr(register_task_definition, "wiring", lambda: fake_account)
        yield fake_account


@pytest.mark.parametrize("forward", [{"image": "latest"}, {}])
@pytest.mark.parametrize(
    "back", [{"taskDefinition": "previous"}, {"taskDefinition": "app:1", "asServed": True}]
)
def test_a_rollback_gets_the_digest_that_served(account, forward, back):
    new = account.push("new")
    account.deploy(**forward)
    account.deploy()  # redeploy the current revision, as a scheduled deployment does
    assert account.runs == new
    assert "no longer points to the image that app:1 ran" in account.deploy(**back).warns
    assert account.runs == account.old


def test_a_scheduled_deployment_refuses_an_image_that_was_pushed_but_never_deployed(account):
    account.deploy(initiator="schedule")  # accepted, because the tag hasn't moved yet
    new = account.push("new")
    with pytest.raises(InvalidRequest, match="canary would roll out an image that has never been"):
        account.deploy(initiator="schedule")
    assert account.runs == account.old
    account.deploy()  # a manual deployment, as the error recommends
    account.deploy(initiator="schedule")  # accepted, now that the image has been deployed
    assert account.runs == new


def test_rollback_reuses_the_revision_if_its_tag_has_not_moved(account):
    account.deploy(taskDefinition=account.register(f"{OWN_REPOSITORY}@{account.old}", cpu=1))
    back = account.deploy(taskDefinition="previous")
    assert back.to == "app:1"
    assert f"mutable image tag: {OWN_REPOSITORY}:latest" in back.warns


def test_an_immutable_tag_gets_no_warning(account):
    account.ecr.put_image_tag_mutability(repositoryName="app", imageTagMutability="IMMUTABLE")
    assert account.deploy().warns == ""


def test_deploying_a_moved_tag_warns_and_can_be_irreversible(account):
    new = account.push("new")
    assert (
        f"ran {account.old}, but this deployment uses {new}"
        in account.deploy(irreversible=True).warns
    )
    with pytest.raises(InvalidRequest, match="was marked irreversible"):
        account.deploy(taskDefinition="previous")


def test_a_rollback_is_refused_if_the_image_that_served_has_expired(account):
    account.push("new")
    account.deploy(image="latest")
    account.ecr.batch_delete_image(repositoryName="app", imageIds=[{"imageDigest": account.old}])
    with pytest.raises(InvalidRequest, match="the original image cannot be deployed"):
        account.deploy(taskDefinition="previous")


def test_rollback_to_a_moved_tag_is_refused_if_the_old_digest_was_not_recorded(account):
    account.push("new")
    account.deploy(image="latest")
    account.deployed[:] = [SuccessfulDeployment(2, 1)]
    with pytest.raises(InvalidRequest, match="this deployment would change nothing"):
        account.deploy(taskDefinition="previous")


@pytest.mark.parametrize("name", ["previous", "app:1"])
def test_a_deregistered_revision_is_copied(account, name):
    first = account.live
    account.deploy(taskDefinition=account.register(f"{OWN_REPOSITORY}@{account.old}", cpu=1))
    account.ecs.deregister_task_definition(taskDefinition=first)
    back = account.deploy(taskDefinition=name)
    assert back.to == "app:3"  # the new copy of app:1
    assert "app:1 was deregistered" in back.warns
    assert account.definitions.contents(account.live) == account.definitions.contents(first)


def test_a_deregistered_revision_from_before_an_irreversible_deployment_is_refused(account):
    first = account.live
    account.push("new")
    account.deploy(image="latest", irreversible=True)
    account.ecs.deregister_task_definition(taskDefinition=first)
    for request in ({}, {"image": account.old}, {"asServed": True}):
        with pytest.raises(InvalidRequest, match="was marked irreversible"):
            account.deploy(taskDefinition="app:1", **request)


def test_deployment_warns_of_a_newer_revision_unless_only_its_image_differs(account):
    account.register(f"{OWN_REPOSITORY}:latest", environment=[{"name": "NEW", "value": "secret"}])
    account.register(f"{OWN_REPOSITORY}:rolled-back")
    warns = account.deploy(image="latest").warns
    assert "does not include the newer revision app:2, which changes app.environment.NEW." in warns
    assert account.deploy(taskDefinition="app:2", image="latest").warns == ""
    assert account.definitions.contents(account.live)["containerDefinitions"][0]["environment"]


@pytest.mark.parametrize("key", ["skipSnapshot", "asServed"])
def test_rollback_only_options_cannot_be_combined_with_an_image(key):
    with pytest.raises(InvalidRequest, match=f"{key} and image"):
        parse_request({"taskDefinition": "app:1", "image": "v2", key: True}, "config")


@pytest.mark.parametrize(
    ("mutability", "moves"),
    [
        ("MUTABLE", "latest v1"),
        ("IMMUTABLE", ""),
        ("IMMUTABLE_WITH_EXCLUSION", "latest"),
        ("MUTABLE_WITH_EXCLUSION", "v1"),
    ],
)
def test_tag_mutability_follows_the_repository_setting_and_its_exclusions(mutability, moves):
    """``moves`` lists the mutable tags, given the exclusion filter ``lat*``."""
    assert [
        tag for tag in ("latest", "v1") if is_mutable(tag, mutability, ["lat*"])
    ] == moves.split()


@pytest.mark.parametrize(
    ("file", "says"),
    [
        ({"family": "other"}, "family is 'other', but this service runs app"),
        ({"containerDefinitions": [{"name": "web"}]}, "has no container named app"),
        (
            {"containerDefinitions": [{"name": "app", "secret": []}]},
            "unknown task definition field containerDefinitions.secret;",
        ),
        (
            {"containerDefinitions": [{"name": "app", "environment": {"A": "hidden"}}]},
            r"\[0\].environment, valid",
        ),
    ],
)
def test_an_invalid_task_definition_file_is_rejected_without_printing_its_values(
    account, file, says
):
    with pytest.raises(InvalidRequest, match=says) as refused:
        account.definitions.validate_file(file, "app.json")
    assert "hidden" not in str(refused.value)


def test_registering_the_same_file_twice_creates_one_revision(account):
    file = {"family": "app", "containerDefinitions": [{"name": "app", "image": "x", "memory": 64}]}
    file["networkMode"] = "awsvpc"
    assert account.definitions.register_file(file).endswith("/app:2")
    assert account.definitions.register_file(file).endswith("/app:2")


def choose_revision(account, **request):
    """Choose a revision as the rolling engine does, with Docker Hub's official images allowed."""
    images = EcrImages(account.ecr, OWN_REPOSITORY, ("docker.io/library/*",), any_tag=True)
    return RevisionChooser(account.definitions, images).choose(parse_request(request, "config"))


@pytest.mark.parametrize("image", ["zookeeper:3.9.3", "zookeeper", "app:3"])
def test_a_docker_hub_tag_can_be_redeployed_and_rolled_back_to(account, image):
    old, account.live = account.register(image), account.register("zookeeper:3.9.4")
    account.deployed.append(SuccessfulDeployment(3, 2, False, ""))
    assert not choose_revision(account).needs_copy
    back = choose_revision(account, taskDefinition="previous")
    assert (back.base, back.needs_copy, back.refusals) == (old, False, ())
    assert f"mutable image tag: {image}" in back.warnings[-1]
    account.deployed[0] = SuccessfulDeployment(3, 2, False, account.old)
    assert choose_revision(account, taskDefinition="previous").image == f"{image}@{account.old}"


@pytest.mark.parametrize("image", ["vault:1.21.4", f"docker.io/library/vault:1@sha256:{'a' * 64}"])
def test_a_docker_hub_image_keeps_its_tag(account, image):
    assert choose_revision(account, image=image).image == image


def test_a_tagged_image_from_a_disallowed_repository_is_rejected(account):
    for image in ("hashicorp/vault:1.21.4", "ghcr.io/library/vault:1.21.4"):
        with pytest.raises(InvalidRequest, match="repository"):
            choose_revision(account, image=image)


def test_the_services_ecr_repository_takes_precedence_over_docker_hub(account):
    assert choose_revision(account, image="app:old").image == f"{OWN_REPOSITORY}@{account.old}"
    account.ecr.delete_repository(repositoryName="app", force=True)
    assert choose_revision(account, image="app:old").image == "app:old"


def test_a_retirement_keeps_the_serving_image_when_its_tag_has_moved(account):
    """A redeployment for an AWS task retirement has the initiator ``AWS``."""
    account.push("unreleased")
    account.deploy(initiator="AWS")
    assert account.runs == account.old


@pytest.mark.guard
def test_only_blue_green_refuses_an_unmarked_upgrade_because_a_guard_marks_it_itself(account):
    etcd = "quay.io/coreos/etcd"
    account.images = EcrImages(account.ecr, OWN_REPOSITORY, (etcd,), any_tag=True)
    account.live = account.register(f"{etcd}:v3.5.30")
    with pytest.raises(InvalidRequest, match="--irreversible"):
        account.deploy(image=f"{etcd}:v3.6.1")
    account.engine = registry.engine("rolling")
    account.deploy(image=f"{etcd}:v3.6.1")
    assert account.definitions.image(account.live) == f"{etcd}:v3.6.1"
