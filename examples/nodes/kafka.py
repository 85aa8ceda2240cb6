#!/usr/bin/env python3
"""Workload kafka: each log is a list in lin-kv, and a message's offset is its position.

Bug: blind-append writes the longer list without checking that the old one is still there.
"""

from node import Body, Node

node = Node("blind-append")


@node.on
async def send(src: str, body: Body) -> Body:
    key = "log-" + body["key"]
    while True:
        log = await node.get(key, [])
        if node.bug == "blind-append":
            await node.call("lin-kv", {"type": "write", "key": key, "value": [*log, body["msg"]]})
        elif not await node.swap(key, log, [*log, body["msg"]]):
            continue
        return {"offset": len(log)}


@node.on
async def poll(src: str, body: Body) -> Body:
    messages = {}
    for key, offset in body["offsets"].items():
        messages[key] = list(enumerate(await node.get("log-" + key, [])))[offset:]
    return {"msgs": messages}


@node.on
async def commit_offsets(src: str, body: Body) -> None:
    for key, offset in body["offsets"].items():
        while (old := await node.get("committed-" + key, 0)) < offset:
            await node.swap("committed-" + key, old, offset)


@node.on
async def list_committed_offsets(src: str, body: Body) -> Body:
    return {"offsets": {key: await node.get("committed-" + key, 0) for key in body["keys"]}}


node.run()
