"""Simulates the DynamoDB table, with the conditional writes that the guard uses."""

from tests.adapters.aws.api import make_client_error


class Tables:
    """``items``: id → item. ``exists``: whether the stack has the table."""

    def __init__(self):
        self.items, self.exists = {}, True

    def operations(self):
        return {"get_item": self._get, "put_item": self._put}

    def _get(self, Key, ConsistentRead, **_):
        assert ConsistentRead
        self._must_exist()
        item = self.items.get(Key["id"]["S"])
        return {"Item": item} if item else {}

    def _put(self, Item, ConditionExpression="", ExpressionAttributeValues=None, **_):
        self._must_exist()
        serial = self.items.get(Item["id"]["S"], {}).get("serial")
        conditions = {
            "": True,
            "attribute_not_exists(serial)": serial is None,
            "serial = :over": {":over": serial} == ExpressionAttributeValues,
        }
        if not conditions[ConditionExpression]:
            raise make_client_error("ConditionalCheckFailedException")
        self.items[Item["id"]["S"]] = Item
        return {}

    def _must_exist(self):
        if not self.exists:
            raise make_client_error("ResourceNotFoundException")
