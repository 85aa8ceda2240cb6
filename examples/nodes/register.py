"""The meaning of a lin-kv request, for the nodes that implement that workload."""

from node import MISMATCH, NO_SUCH_KEY, Body


def apply(request: Body, value: int | None) -> tuple[int | None, Body]:
    """The register's new value, and the reply."""
    if request["type"] == "write":
        return request["value"], {}
    if value is None:
        return value, {"type": "error", "code": NO_SUCH_KEY}
    if request["type"] == "read":
        return value, {"value": value}
    if value != request["from"]:
        return value, {"type": "error", "code": MISMATCH}
    return request["to"], {}
