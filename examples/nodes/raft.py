#!/usr/bin/env python3
"""Workload lin-kv: Raft (Ongaro and Ousterhout 2014). All requests go through the log; followers forward them.

Each bug leaves out one rule of the paper's figure 2 or section 8.
"""

import json
import os
import random
import sys
import time

from node import TIMEOUT, UNAVAILABLE, Body, Error, Node, Wait
from register import apply

node = Node(
    "skip-previous-term",
    "commit-old-term",
    "commit-minority",
    "vote-any-log",
    "vote-twice",
    "obey-old-leader",
    "always-truncate",
    "forget-log",
    "local-read",
)
ELECTION = float(os.environ.get("ELECTION_SECONDS", "0.15"))
HEARTBEAT = ELECTION / 3


class State:
    def __init__(self) -> None:
        self.term, self.vote = 0, ""
        self.log: list[Body] = [{"term": 0}]
        self.leader = ""
        self.voters: set[str] = set()
        self.next: dict[str, int] = {}
        self.matched: dict[str, int] = {}
        self.applied = 0
        self.values: dict[int, int | None] = {}
        self.replies: dict[int, Body] = {}
        self.postpone_election()
        self.journal = os.open("journal", os.O_RDWR | os.O_CREAT | os.O_APPEND)
        # The last line may be torn: it lacks its end, or has zeros in place of a lost page.
        intact, _, _ = os.read(self.journal, os.fstat(self.journal).st_size).partition(b"\0")
        *lines, _ = intact.split(b"\n")
        os.ftruncate(self.journal, sum(len(line) + 1 for line in lines))
        for self.term, self.vote, start, entries in map(json.loads, lines):
            if node.bug != "forget-log":
                self.log[start:] = entries
        os.fdatasync(self.journal)

    def save(self, start: int, entries: list[Body]) -> None:
        """Stores the term, the vote, and the log's new end."""
        self.log[start:] = entries
        os.write(self.journal, json.dumps([self.term, self.vote, start, entries]).encode() + b"\n")
        os.fdatasync(self.journal)

    def postpone_election(self) -> None:
        self.deadline = time.monotonic() + random.uniform(ELECTION, 2 * ELECTION)

    def is_current(self, term: int) -> bool:
        """Adopts a newer term."""
        if term > self.term:
            self.term, self.vote, self.leader, self.voters = term, "", "", set()
            self.save(len(self.log), [])
        return term == self.term

    def last(self) -> list[int]:
        return [self.log[-1]["term"], len(self.log) - 1]

    def commit(self, index: int) -> None:
        for entry in self.log[self.applied + 1 : index + 1]:
            self.values[entry["key"]], self.replies[entry["id"]] = apply(entry, self.values.get(entry["key"]))
            self.applied += 1


state = State()


def send(dest: str, kind: str, **fields: object) -> None:
    node.send(dest, {"type": kind, "term": state.term, **fields})


def is_majority(count: int) -> bool:
    return 2 * count > len(node.peers) + 1


def replicate(peers: list[str]) -> None:
    for peer in peers:
        start = state.next[peer]
        previous = state.log[start - 1]["term"]
        send(peer, "append", start=start, previous=previous, commit=state.applied, entries=state.log[start:])
    advance_commit()


def advance_commit() -> None:
    for index in range(state.applied + 1, len(state.log)):
        copies = 1 + sum(matched >= index for matched in state.matched.values())
        is_own = state.log[index]["term"] == state.term or node.bug == "commit-old-term"
        if is_own and is_majority(copies + (node.bug == "commit-minority")):
            state.commit(index)


async def tick() -> None:
    if state.leader == node.name:
        state.postpone_election()
        replicate(node.peers)
    elif time.monotonic() > state.deadline:
        state.term, state.vote, state.leader, state.voters = state.term + 1, node.name, "", {node.name}
        state.save(len(state.log), [])
        state.postpone_election()
        for peer in node.peers:
            send(peer, "campaign", last=state.last())
        await vote(node.name, {"term": state.term})


@node.on
async def campaign(src: str, body: Body) -> None:
    is_complete = body["last"] >= state.last() or node.bug == "vote-any-log"
    if state.is_current(body["term"]) and is_complete and (state.vote in ("", src) or node.bug == "vote-twice"):
        state.vote = src
        state.save(len(state.log), [])
        state.postpone_election()
        send(src, "vote")


@node.on
async def vote(src: str, body: Body) -> None:
    if state.is_current(body["term"]) and state.voters:
        state.voters.add(src)
        if is_majority(len(state.voters)):
            print(f"leader of term {state.term}", file=sys.stderr)
            state.leader, state.voters = node.name, set()
            state.next, state.matched = dict.fromkeys(node.peers, len(state.log)), dict.fromkeys(node.peers, 0)
            replicate(node.peers)


@node.on
async def append(src: str, body: Body) -> None:
    start, entries = body["start"], body["entries"]
    if not state.is_current(body["term"]) and node.bug != "obey-old-leader":
        return send(src, "rejected", applied=0)
    state.leader, state.voters = src, set()
    state.postpone_election()
    if start > len(state.log) or (state.log[start - 1]["term"] != body["previous"] and node.bug != "skip-previous-term"):
        return send(src, "rejected", applied=state.applied)
    end = start + len(entries)
    present = state.log[start:] if node.bug == "always-truncate" else state.log[start:end]
    if [entry["term"] for entry in present] != [entry["term"] for entry in entries]:
        state.save(start, entries)
    state.commit(min(body["commit"], end - 1))
    send(src, "accepted", index=end - 1)


@node.on
async def accepted(src: str, body: Body) -> None:
    if state.is_current(body["term"]) and state.leader == node.name:
        state.matched[src] = max(state.matched[src], min(body["index"], len(state.log) - 1))
        state.next[src] = state.matched[src] + 1
        advance_commit()


@node.on
async def rejected(src: str, body: Body) -> None:
    if state.is_current(body["term"]) and state.leader == node.name and state.next[src] > 1:
        state.next[src] = min(state.next[src] - 1, body["applied"] + 1)
        replicate([src])


async def propose(src: str, request: Body) -> Body:
    if state.leader != node.name:
        if src in node.peers:
            # The network may have duplicated it, so the other copy may be in the log.
            raise Error(TIMEOUT)
        if not state.leader:
            raise Error(UNAVAILABLE)
        for reply in await node.call_all([state.leader], {**request, "id": random.getrandbits(48)}, 1, ELECTION):
            return reply
        raise Error(TIMEOUT)
    if request["type"] == "read" and node.bug == "local-read":
        return apply(request, state.values.get(request["key"]))[1]
    entry = {"id": random.getrandbits(48), **request, "term": state.term}
    if all(other.get("id") != entry["id"] for other in state.log):
        state.save(len(state.log), [entry])
        replicate(node.peers)
    await Wait(1, until=lambda: entry["id"] in state.replies)
    return state.replies.get(entry["id"], {"type": "error", "code": TIMEOUT})


@node.on
async def read(src: str, body: Body) -> Body:
    return await propose(src, body)


@node.on
async def write(src: str, body: Body) -> Body:
    return await propose(src, body)


@node.on
async def cas(src: str, body: Body) -> Body:
    return await propose(src, body)


node.every(HEARTBEAT, tick)
node.run()
