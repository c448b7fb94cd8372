"""Stores the secrets of further etcd users, and rotates logins, for ``quorumshift user``."""

import json
import re
from collections.abc import Mapping

from botocore.exceptions import ClientError

from quorumshift.adapters import new_secrets
from quorumshift.adapters.aws.client import Client, aws_error_code
from quorumshift.config import Configuration
from quorumshift.config.secure import SecureNames
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.etcd_users import APP, ROOT, name_successor
from quorumshift.report.model.user import StoredUser

_USER_NAME = re.compile(r"[a-z][a-z0-9-]{0,47}")
_MAX_PREFIX_BYTES = 256
_MANUAL = "`quorumshift manual credentials`"


class UserSecrets:
    """The secrets of a service's applications. Its methods raise ``InvalidRequest``."""

    def __init__(self, configuration: Configuration, secrets_manager: Client) -> None:
        if not (configuration.raft.secure and configuration.raft.client_certificates):
            raise InvalidRequest(
                f"this command needs raft.secure and raft.client_certificates. See {_MANUAL}"
            )
        self._configuration = configuration
        self._names = SecureNames(configuration)
        self._client = secrets_manager

    def create(self, user: str, prefix: str) -> StoredUser:
        """Create the secret of a user who may read and write the keys with this prefix."""
        name = self._name_secret(user)
        if not prefix.isprintable() or len(prefix.encode()) > _MAX_PREFIX_BYTES:
            raise InvalidRequest(
                f"--prefix must be printable, with at most {_MAX_PREFIX_BYTES} bytes"
            )
        if self._read(name) is not None:
            raise InvalidRequest(
                f"{user} already has the secret {name}. To give it a new login, add --rotate"
            )
        self._client.create_secret(
            Name=name,
            Description=f"What {user} needs to connect to {self._configuration.names.root}",
            SecretString=json.dumps(self._build_secret(user, prefix)),
        )
        return StoredUser(user, name, prefix)

    def rotate(self, user: str) -> StoredUser:
        """Store a successor's login in the user's secret. etcd keeps the previous user."""
        name = self._name_secret(user)
        previous = self._read(name)
        if previous is None:
            raise InvalidRequest(f"{user} has no secret {name}. To create it, leave out --rotate")
        if not previous.get("username") or (user != APP and "prefix" not in previous):
            raise InvalidRequest(f"{name} lacks username or prefix. Restore its previous version")
        successor, prefix = name_successor(previous["username"]), previous.get("prefix", "")
        value = {**previous, **self._build_secret(successor, prefix)}
        self._client.put_secret_value(SecretId=name, SecretString=json.dumps(value))
        return StoredUser(successor, name, prefix, previous["username"])

    def _name_secret(self, user: str) -> str:
        if user == ROOT:
            raise InvalidRequest(f"root's login is in the admin secret. See {_MANUAL}")
        if not _USER_NAME.fullmatch(user):
            raise InvalidRequest(
                "USER must begin with a letter, and have at most 48 lower-case letters, digits and "
                "hyphens. To rotate a user such as app.2, leave out the number"
            )
        if user == APP:
            return self._names.client_secret
        # With the user's name at the end, AWS could mistake that for an ARN's suffix.
        return self._configuration.names.secret(f"etcd-users/{user}/login")

    def _build_secret(self, user: str, prefix: str) -> dict[str, str]:
        admin = self._read(self._names.admin_secret)
        if admin is None or "certificate" not in admin:
            raise InvalidRequest(
                f"{self._names.admin_secret} doesn't exist or has no certificate. Run `quorumshift "
                f"install` first, and see {_MANUAL} if the service is from an earlier release"
            )
        return new_secrets.build_user_secret(self._names.endpoint, admin, user, prefix)

    def _read(self, name: str) -> Mapping[str, str] | None:
        try:
            return dict(json.loads(self._client.get_secret_value(SecretId=name)["SecretString"]))
        except ClientError as error:
            if aws_error_code(error) == "ResourceNotFoundException":
                return None
            raise
        except ValueError, TypeError, KeyError:
            raise InvalidRequest(
                f"{name} is not a JSON object. Restore its previous version"
            ) from None
