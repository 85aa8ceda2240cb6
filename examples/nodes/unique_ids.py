#!/usr/bin/env python3
"""Workloads unique-ids and echo: an ID is the node's name, the number of its start, and a counter.

Bug: forget-restarts leaves out the number of the start.
"""

import itertools

from node import Body, Node, load, save

node = Node("forget-restarts")
start: int = 0 if node.bug == "forget-restarts" else load("starts", 0) + 1
save("starts", start)
counter = itertools.count()


@node.on
async def generate(src: str, body: Body) -> Body:
    return {"id": f"{node.name}-{start}-{next(counter)}"}


@node.on
async def echo(src: str, body: Body) -> Body:
    return {"echo": body["echo"]}


node.run()
