#!/usr/bin/env python3
"""Workloads g-counter and pn-counter: each node numbers its own deltas, and its peers apply them in that order.

Bugs: apply-twice applies a delta again if it arrives again; skip-gaps applies one that arrives before its predecessor.
"""

from node import Body, Node, load, save

node = Node("apply-twice", "skip-gaps")
own: list[int] = load("own", [])
# For each peer: how many of its deltas were applied, and their sum.
applied: dict[str, list[int]] = load("applied", {})


def send_deltas(peer: str, start: int) -> None:
    for number in range(start, len(own)):
        node.send(peer, {"type": "delta", "number": number, "delta": own[number]})


@node.on
async def add(src: str, body: Body) -> None:
    own.append(body["delta"])
    save("own", own)
    for peer in node.peers:
        send_deltas(peer, len(own) - 1)


@node.on
async def read(src: str, body: Body) -> Body:
    return {"value": sum(own) + sum(total for _, total in applied.values())}


@node.on
async def delta(src: str, body: Body) -> None:
    count, total = applied.get(src, [0, 0])
    if body["number"] < count and node.bug != "apply-twice":
        return
    if body["number"] > count and node.bug != "skip-gaps":
        return
    applied[src] = [max(count, body["number"] + 1), total + body["delta"]]
    save("applied", applied)


@node.on
async def want(src: str, body: Body) -> None:
    send_deltas(src, body["number"])


async def ask_for_missing() -> None:
    for peer in node.peers:
        node.send(peer, {"type": "want", "number": applied.get(peer, [0, 0])[0]})


node.every(0.5, ask_for_missing)
node.run()
