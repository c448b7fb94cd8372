"""Tests the custom resource that fills the secrets of ``raft.secure``, with the simulated AWS."""

import json
import uuid

import pytest
from cryptography import x509

from quorumshift.adapters.new_secrets import build_admin_secret
from tasks import fill_secrets

ENDPOINT = "https://orders.orders.internal:23790"


class Stack:
    """Has two empty secrets, and sends CloudFormation's requests."""

    def __init__(self, world, monkeypatch):
        self.client, self._failures = world.client("secretsmanager"), []
        self.admin, self.application = (
            self.client.create_secret(Name=str(uuid.uuid4()))["ARN"] for _ in range(2)
        )
        monkeypatch.setattr(fill_secrets, "client", lambda _: self.client)
        monkeypatch.setattr(
            fill_secrets.custom_resource,
            "send_response",
            lambda _, failure: self._failures.append(failure),
        )

    def send(self, request_type):
        """Return the reason of a failure, or an empty string."""
        properties = {
            "AdminSecret": self.admin,
            "ClientSecret": self.application,
            "Endpoint": ENDPOINT,
            "Certificates": "true",
        }
        event = {"RequestType": request_type, "ResourceProperties": properties}
        assert fill_secrets.handler(event, None) == {}
        return self._failures.pop()

    def read(self, arn):
        return json.loads(self.client.get_secret_value(SecretId=arn)["SecretString"])


@pytest.fixture
def stack(aws, monkeypatch):
    return Stack(aws.world, monkeypatch)


def read_subject(pem):
    return x509.load_pem_x509_certificate(pem.encode()).subject.rfc4514_string()


def test_the_secrets_of_an_earlier_release_gain_a_certificate_and_keep_their_values(stack):
    admin = build_admin_secret()
    del admin["certificate"], admin["key"]
    application = {"endpoint": ENDPOINT, "ca": admin["ca"], "username": "app-2", "password": "p"}
    for arn, value in ((stack.admin, admin), (stack.application, application)):
        stack.client.put_secret_value(SecretId=arn, SecretString=json.dumps(value))
    assert stack.send("Update") == ""
    upgraded = stack.read(stack.application)
    assert upgraded.items() > application.items()
    assert stack.read(stack.admin).items() > admin.items()
    assert read_subject(upgraded["certificate"]) == "CN=app-2,O=quorumshift"
    assert (stack.send("Update"), stack.read(stack.application)) == ("", upgraded)


def test_the_application_gets_the_ca_but_none_of_the_keys(stack):
    assert stack.send("Create") == ""
    admin, application = stack.read(stack.admin), stack.read(stack.application)
    assert application.pop("password") != admin["password"]
    assert application.pop("key") not in admin.values()
    assert read_subject(application.pop("certificate")) == "CN=app,O=quorumshift"
    assert read_subject(admin["certificate"]) == "O=quorumshift"
    assert application == {"endpoint": ENDPOINT, "ca": admin["ca"], "username": "app"}


def test_a_value_is_never_overwritten(stack):
    stack.send("Create")
    admin = stack.read(stack.admin)
    stack.client.put_secret_value(SecretId=stack.application, SecretString='{"password": "mine"}')
    assert (stack.send("Create"), stack.send("Update")) == ("", "")
    assert (stack.read(stack.admin), stack.read(stack.application)) == (admin, {"password": "mine"})


def test_an_error_fails_the_creation_but_not_the_deletion(stack):
    stack.client.delete_secret(SecretId=stack.admin, ForceDeleteWithoutRecovery=True)
    assert stack.send("Create").startswith("Cannot create the cluster's certificate authority")
    assert stack.send("Delete") == ""
