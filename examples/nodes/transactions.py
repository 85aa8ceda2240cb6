#!/usr/bin/env python3
"""Workloads txn-list-append and txn-rw-register: the database is one value in lin-kv, replaced by compare-and-set.

Bug: cached-read answers read-only transactions from the last state that this node saw. That is serializable, but not
strictly so.
"""

from node import CONFLICT, Body, Error, Node

node = Node("cached-read")
cache: Body = {}


@node.on
async def txn(src: str, body: Body) -> Body:
    global cache
    is_read_only = all(step[0] == "r" for step in body["txn"])
    if not (is_read_only and node.bug == "cached-read"):
        cache = await node.get("database", {})
    before, after, steps = cache, dict(cache), []
    for function, key, value in body["txn"]:
        if function == "append":
            after[str(key)] = [*after.get(str(key), []), value]
        elif function == "w":
            after[str(key)] = value
        steps.append([function, key, after.get(str(key)) if function == "r" else value])
    if not is_read_only and not await node.swap("database", before, after):
        raise Error(CONFLICT)
    return {"txn": steps}


node.run()
