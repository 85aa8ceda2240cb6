#!/usr/bin/env python3
"""Workload lin-kv: the holder of a lease answers reads from its cache. The lease and the data are one record in lin-kv.

Bug: trust-renewal believes that it holds the lease until a renewal fails, and does not look at the clock.
"""

import contextlib
import os
import time
from collections.abc import AsyncIterator

from node import UNAVAILABLE, Body, Error, Node, Wait
from register import apply

LEASE_MS = 400

node = Node("trust-renewal")
# The record as this node last wrote it, while it holds the lease.
held: Body | None = None
is_writing = False


@contextlib.asynccontextmanager
async def writing() -> AsyncIterator[None]:
    global is_writing
    await Wait(until=lambda: not is_writing)
    is_writing = True
    try:
        yield
    finally:
        is_writing = False


def now_ms() -> int:
    return time.time_ns() // 1_000_000


async def replace(old: Body, data: Body) -> bool:
    global held
    new = {"owner": os.getpid(), "until": now_ms() + LEASE_MS, "version": old["version"] + 1, "data": data}
    try:
        held = new if await node.swap("record", old, new) else None
    except Error:
        held = None
        raise
    return held is not None


async def renew() -> None:
    async with writing():
        with contextlib.suppress(Error):
            record = held or await node.get("record", {"owner": None, "until": 0, "version": 0, "data": {}})
            if record["owner"] == os.getpid() or record["until"] < now_ms():
                await replace(record, record["data"])


async def update(request: Body) -> Body:
    async with writing():
        if held is None:
            raise Error(UNAVAILABLE)
        key = str(request["key"])
        value, reply = apply(request, held["data"].get(key))
        if not await replace(held, {**held["data"], key: value}):
            raise Error(UNAVAILABLE)
        return reply


@node.on
async def read(src: str, body: Body) -> Body:
    if held is None or (held["until"] <= now_ms() and node.bug != "trust-renewal"):
        raise Error(UNAVAILABLE)
    return apply(body, held["data"].get(str(body["key"])))[1]


@node.on
async def write(src: str, body: Body) -> Body:
    return await update(body)


@node.on
async def cas(src: str, body: Body) -> Body:
    return await update(body)


node.every(0.1, renew)
node.run()
