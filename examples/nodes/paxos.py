#!/usr/bin/env python3
"""Workload lin-kv: each key is a register replicated with CASPaxos (Rystsov 2018).

Bugs: local-read answers reads without a quorum; forget-votes keeps the acceptor's state only in memory.
"""

import os
import time

from node import TIMEOUT, UNAVAILABLE, Body, Error, Node, Wait, load, save
from register import apply

node = Node("local-read", "forget-votes")
acceptors: dict[int, Body] = {}


def acceptor(key: int) -> Body:
    if key not in acceptors:
        acceptors[key] = load(f"key-{key}", {"promised": [0, ""], "accepted": [0, ""], "value": None})
    return acceptors[key]


def vote(key: int, changes: Body) -> Body:
    acceptor(key).update(changes)
    if node.bug != "forget-votes":
        save(f"key-{key}", acceptor(key))
    return acceptor(key)


@node.on
async def prepare(src: str, body: Body) -> Body:
    if body["ballot"] <= acceptor(body["key"])["promised"]:
        raise Error(UNAVAILABLE)
    return vote(body["key"], {"promised": body["ballot"]})


@node.on
async def accept(src: str, body: Body) -> None:
    if body["ballot"] < acceptor(body["key"])["promised"]:
        raise Error(UNAVAILABLE)
    vote(body["key"], {"promised": body["ballot"], "accepted": body["ballot"], "value": body["value"]})


async def majority(body: Body) -> list[Body] | None:
    """The replies of the first majority to answer, unless one of them refuses."""
    names = [node.name, *node.peers]
    enough = len(names) // 2 + 1
    replies = await node.call_all(names, body, enough, timeout=0.3)
    granted = [reply for reply in replies if reply["type"] != "error"]
    return granted if len(granted) >= enough else None


async def propose(request: Body) -> Body:
    key = request["key"]
    for _ in range(2):
        # A ballot from a wrong clock only fails; it cannot break safety.
        ballot = [time.time_ns(), node.name]
        if promises := await majority({"type": "prepare", "key": key, "ballot": ballot}):
            value, reply = apply(request, max(promises, key=lambda promise: promise["accepted"])["value"])
            if await majority({"type": "accept", "key": key, "ballot": ballot, "value": value}):
                return reply
            # A minority may have accepted it, and a later round may complete it.
            raise Error(TIMEOUT)
        await Wait(ord(os.urandom(1)) / 5000)
    raise Error(UNAVAILABLE)


@node.on
async def read(src: str, body: Body) -> Body:
    if node.bug == "local-read":
        return apply(body, acceptor(body["key"])["value"])[1]
    return await propose(body)


@node.on
async def write(src: str, body: Body) -> Body:
    return await propose(body)


@node.on
async def cas(src: str, body: Body) -> Body:
    return await propose(body)


node.run()
