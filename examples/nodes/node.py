"""What the example nodes share: messages, calls, timers, and state that survives a kill.

Handlers are coroutines on a small scheduler of their own, because importing asyncio would triple the time of each restart.
"""

import json
import math
import os
import select
import sys
import time
from collections.abc import Callable, Coroutine, Generator
from typing import Any

Body = dict[str, Any]
Handler = Callable[[str, Body], Coroutine[Any, Any, Body | None]]

TIMEOUT = 0
UNAVAILABLE = 11
NO_SUCH_KEY = 20
MISMATCH = 22
CONFLICT = 30


class Error(Exception):
    """An error reply, received or to be sent."""

    def __init__(self, code: int) -> None:
        super().__init__(f"error {code}")
        self.code = code


class Wait:
    """Suspends a handler until a condition holds or the time is over."""

    def __init__(self, seconds: float = math.inf, until: Callable[[], bool] = lambda: False) -> None:
        self.deadline = time.monotonic() + seconds
        self.until = until

    def __await__(self) -> Generator[Wait]:
        yield self


class Node:
    """A node. The program's argument, if there is one, names the planted bug to turn on."""

    def __init__(self, *bugs: str) -> None:
        self.bug = sys.argv[1] if len(sys.argv) > 1 else None
        if self.bug is not None and self.bug not in bugs:
            sys.exit(f"unknown bug {self.bug}; use one of {', '.join(bugs)}")
        self.name = ""
        self.peers: list[str] = []
        self._handlers: dict[str, Handler] = {}
        self._timers: list[tuple[float, Callable[[], Coroutine[Any, Any, None]]]] = []
        self._waiting: dict[Coroutine[Any, Any, None], Wait] = {}
        self._replies: dict[int, dict[str, Body]] = {}
        # A late reply to a call from before a restart must not match a new call.
        self._last_id = time.time_ns() // 1000

    def on(self, handler: Handler) -> Handler:
        """Handles the messages whose type is the function's name. It returns the reply's fields, if any."""
        self._handlers[handler.__name__] = handler
        return handler

    def every(self, seconds: float, action: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._timers.append((seconds, action))

    def send(self, dest: str, body: Body) -> None:
        print(json.dumps({"src": self.name, "dest": dest, "body": body}), flush=True)

    async def call_all(self, dests: list[str], body: Body, enough: int, timeout: float) -> list[Body]:
        """Sends a request to several nodes. Returns the first `enough` replies, or fewer after the timeout."""
        self._last_id += 1
        number = self._last_id
        self._replies[number] = {}
        for dest in dests:
            self.send(dest, {**body, "msg_id": number})
        await Wait(timeout, until=lambda: len(self._replies[number]) >= enough)
        return list(self._replies.pop(number).values())

    async def call(self, dest: str, body: Body) -> Body:
        for reply in await self.call_all([dest], body, enough=1, timeout=1):
            if reply["type"] == "error":
                raise Error(reply["code"])
            return reply
        raise Error(TIMEOUT)

    async def get(self, key: str, default: Any) -> Any:
        """Reads from lin-kv."""
        try:
            return (await self.call("lin-kv", {"type": "read", "key": key}))["value"]
        except Error as error:
            if error.code != NO_SUCH_KEY:
                raise
            return default

    async def swap(self, key: str, old: Any, new: Any) -> bool:
        """Replaces a value in lin-kv if it is still `old`, or missing."""
        try:
            await self.call("lin-kv", {"type": "cas", "key": key, "from": old, "to": new, "create_if_not_exists": True})
        except Error as error:
            if error.code != MISMATCH:
                raise
            return False
        return True

    def run(self) -> None:
        rest = b""
        while True:
            deadline = min([wait.deadline for wait in self._waiting.values()] + [time.monotonic() + 1])
            if select.select([0], [], [], max(0, deadline - time.monotonic()))[0]:
                if not (chunk := os.read(0, 1 << 16)):
                    return
                *lines, rest = (rest + chunk).split(b"\n")
                for message in map(json.loads, lines):
                    self._receive(message["src"], message["body"])
            while task := next((task for task, wait in self._waiting.items() if is_over(wait)), None):
                self._step(task)

    def _step(self, task: Coroutine[Any, Any, None]) -> None:
        self._waiting.pop(task, None)
        try:
            self._waiting[task] = task.send(None)
        except StopIteration:
            pass

    def _receive(self, src: str, body: Body) -> None:
        if "in_reply_to" in body:
            # By sender, so that a duplicate does not count twice.
            self._replies.get(body["in_reply_to"], {}).setdefault(src, body)
        elif body["type"] == "init":
            self.name = body["node_id"]
            self.peers = [name for name in body["node_ids"] if name != self.name]
            print(f"{self.name} starts as process {os.getpid()}", file=sys.stderr)
            self.send(src, {"type": "init_ok", "in_reply_to": body["msg_id"]})
            for seconds, action in self._timers:
                self._step(repeat(seconds, action))
        else:
            self._step(self._handle(src, body))

    async def _handle(self, src: str, body: Body) -> None:
        try:
            reply = {"type": body["type"] + "_ok", **(await self._handlers[body["type"]](src, body) or {})}
        except Error as error:
            reply = {"type": "error", "code": error.code}
        if "msg_id" in body:
            self.send(src, {**reply, "in_reply_to": body["msg_id"]})


def is_over(wait: Wait) -> bool:
    return wait.until() or wait.deadline <= time.monotonic()


async def repeat(seconds: float, action: Callable[[], Coroutine[Any, Any, None]]) -> None:
    while True:
        await action()
        await Wait(seconds)


def load(name: str, default: Any) -> Any:
    """Reads a file in the node's directory, which is the current one and survives a kill."""
    if not os.path.exists(name):
        return default
    with open(name) as file:
        return json.load(file)


def save(name: str, value: Any) -> None:
    """Replaces a file in one step. A real program would also sync it, in case the power fails."""
    with open("new", "w") as file:
        file.write(json.dumps(value))
    os.replace("new", name)
