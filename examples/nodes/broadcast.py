#!/usr/bin/env python3
"""Workloads broadcast and g-set: a node saves each message, and sends it to each peer until that one confirms it.

Bugs: forward-once never repeats a message; ack-before-save saves only on a timer.
"""

from collections import defaultdict

from node import Body, Node, load, save

node = Node("forward-once", "ack-before-save")
messages: set[int] = set(load("messages", []))
confirmed: dict[str, set[int]] = defaultdict(set)


def store(new: list[int]) -> None:
    if not messages.issuperset(new):
        messages.update(new)
        if node.bug != "ack-before-save":
            save("messages", list(messages))


@node.on
async def topology(src: str, body: Body) -> None:
    """All nodes talk to each other, whatever the suggested topology."""


@node.on
async def broadcast(src: str, body: Body) -> None:
    store([body["message"]])


@node.on
async def add(src: str, body: Body) -> None:
    store([body["element"]])


@node.on
async def read(src: str, body: Body) -> Body:
    return {"messages": list(messages), "value": list(messages)}


@node.on
async def gossip(src: str, body: Body) -> None:
    store(body["messages"])
    confirmed[src].update(body["messages"])
    node.send(src, {"type": "confirm", "messages": body["messages"]})


@node.on
async def confirm(src: str, body: Body) -> None:
    confirmed[src].update(body["messages"])


async def spread() -> None:
    if node.bug == "ack-before-save":
        save("messages", list(messages))
    for peer in node.peers:
        if missing := messages - confirmed[peer]:
            node.send(peer, {"type": "gossip", "messages": list(missing)})
            if node.bug == "forward-once":
                confirmed[peer] |= missing


node.every(0.2, spread)
node.run()
