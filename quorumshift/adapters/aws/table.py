"""Texts under keys, in a DynamoDB table."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message, missing_action
from quorumshift.domain.errors import Transient
from quorumshift.ports.system import Item


class NoTable(Transient):
    """The table does not exist."""


class TableDenied(Transient):
    """The caller may not use the table, and AWS does not say whether it exists. A function tries
    again: a new role's rights take seconds to arrive."""


@dataclass(frozen=True, slots=True)
class DynamoTable:
    """Implements ``ports.Table``."""

    dynamodb: Any
    name: str

    def get(self, key: str) -> Item:
        """See ``ports.Table``."""
        try:
            found = self.dynamodb.get_item(
                TableName=self.name, Key={"id": {"S": key}}, ConsistentRead=True
            )
        except (ClientError, Transient) as error:
            raise self._failed("read", error) from error
        item = found.get("Item") or {}
        serial = int(item.get("serial", {}).get("N", 0))
        return Item(item.get("value", {}).get("S", ""), serial)

    def put(self, key: str, text: str, *, over: int | None) -> bool:
        """See ``ports.Table``."""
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
            raise self._failed("written", error) from error
        return True

    def _failed(self, done: str, error: ClientError | Transient) -> Transient:
        what = f"the DynamoDB table {self.name} cannot be {done}"
        if isinstance(error, Transient):
            return Transient(f"{what}: {error}")
        if action := missing_action(error):
            return TableDenied(
                f"{what}: the caller lacks the {action} permission. Run `quorumshift policy "
                "on-call` to see the required permissions"
            )
        kind = NoTable if aws_error_code(error) == "ResourceNotFoundException" else Transient
        return kind(f"{what}: {aws_error_code(error)}: {aws_error_message(error)}")
