"""A key-value store with conditional writes, in a DynamoDB table."""

from dataclasses import dataclass
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import (
    aws_error_code,
    aws_error_message,
    explain_organization_denial,
    find_denied_action,
)
from quorumshift.domain.errors import Transient
from quorumshift.ports.system import Item


class NoTable(Transient):
    """The table does not exist."""


class TableDenied(Transient):
    """Access to the table was denied, so it may or may not exist. This is transient because a new
    role's permissions take seconds to apply."""


@dataclass(frozen=True, slots=True)
class DynamoTable:
    """Implements ``ports.Table``."""

    dynamodb: Any
    name: str

    def get(self, key: str) -> Item:
        """Read an item with strong consistency. A missing item has no text and serial 0."""
        try:
            response = self.dynamodb.get_item(
                TableName=self.name, Key={"id": {"S": key}}, ConsistentRead=True
            )
        except (ClientError, Transient) as error:
            raise self._build_error("read", error) from error
        item = response.get("Item") or {}
        serial = int(item.get("serial", {}).get("N", 0))
        return Item(item.get("value", {}).get("S", ""), serial)

    def put(self, key: str, text: str, *, over: int | None) -> bool:
        """Write an item if its serial (write count) is still ``over``, and return whether it was
        written.

        With 0, the item must not exist. ``None`` writes unconditionally, and resets the serial to
        1.
        """
        condition: dict[str, Any] = {}
        if over == 0:
            condition = {"ConditionExpression": "attribute_not_exists(serial)"}
        elif over:
            condition = {
                "ConditionExpression": "serial = :over",
                "ExpressionAttributeValues": {":over": {"N": str(over)}},
            }
        item = {"id": {"S": key}, "serial": {"N": str((over or 0) + 1)}, "value": {"S": text}}
        try:
            self.dynamodb.put_item(TableName=self.name, Item=item, **condition)
        except (ClientError, Transient) as error:
            if (
                isinstance(error, ClientError)
                and aws_error_code(error) == "ConditionalCheckFailedException"
            ):
                return False
            raise self._build_error("written", error) from error
        return True

    def _build_error(self, verb: str, error: ClientError | Transient) -> Transient:
        summary = f"the DynamoDB table {self.name} cannot be {verb}"
        if isinstance(error, Transient):
            return Transient(f"{summary}: {error}")
        if explanation := explain_organization_denial(error):
            return TableDenied(f"{summary}: {explanation}")
        if action := find_denied_action(error):
            return TableDenied(
                f"{summary}: the caller lacks the {action} permission. Run `quorumshift policy "
                "on-call` to see the required permissions"
            )
        error_class = NoTable if aws_error_code(error) == "ResourceNotFoundException" else Transient
        return error_class(f"{summary}: {aws_error_code(error)}: {aws_error_message(error)}")
