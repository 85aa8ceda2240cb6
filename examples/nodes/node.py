"""What the example nodes share: messages, calls, timers, and state that survives a kill."""

import asyncio
import json
import os
import sys
import time
from collections.abc import Callable, Coroutine
from pathlib import Path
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
        self._calls: dict[int, asyncio.Future[Body]] = {}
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

    async def call(self, dest: str, body: Body, timeout: float = 1.0) -> Body:
        self._last_id += 1
        number = self._last_id
        self._calls[number] = asyncio.get_running_loop().create_future()
        self.send(dest, {**body, "msg_id": number})
        try:
            reply = await asyncio.wait_for(self._calls[number], timeout)
        except TimeoutError:
            raise Error(TIMEOUT) from None
        finally:
            del self._calls[number]
        if reply["type"] == "error":
            raise Error(reply["code"])
        return reply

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
        asyncio.run(self._serve())

    async def _serve(self) -> None:
        lines = asyncio.StreamReader(limit=1 << 23)
        await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
        # An exception in any task ends the process.
        async with asyncio.TaskGroup() as tasks:
            async for line in lines:
                message = json.loads(line)
                src, body = message["src"], message["body"]
                if "in_reply_to" in body:
                    call = self._calls.get(body["in_reply_to"])
                    if call is not None and not call.done():
                        call.set_result(body)
                elif body["type"] == "init":
                    self.name = body["node_id"]
                    self.peers = [name for name in body["node_ids"] if name != self.name]
                    print(f"{self.name} starts as process {os.getpid()}", file=sys.stderr)
                    self.send(src, {"type": "init_ok", "in_reply_to": body["msg_id"]})
                    for seconds, action in self._timers:
                        tasks.create_task(repeat(seconds, action))
                else:
                    tasks.create_task(self._handle(src, body))
            sys.exit()

    async def _handle(self, src: str, body: Body) -> None:
        try:
            reply = {"type": body["type"] + "_ok", **(await self._handlers[body["type"]](src, body) or {})}
        except Error as error:
            reply = {"type": "error", "code": error.code}
        if "msg_id" in body:
            self.send(src, {**reply, "in_reply_to": body["msg_id"]})


async def repeat(seconds: float, action: Callable[[], Coroutine[Any, Any, None]]) -> None:
    while True:
        await action()
        await asyncio.sleep(seconds)


def load(name: str, default: Any) -> Any:
    """Reads a file in the node's directory, which is the current one and survives a kill."""
    return json.loads(Path(name).read_text()) if Path(name).exists() else default


def save(name: str, value: Any) -> None:
    """Replaces a file in one step. A real program would also sync it, in case the power fails."""
    Path("new").write_text(json.dumps(value))
    Path("new").replace(name)
