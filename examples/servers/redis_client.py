"""The workload g-set on Redis. For each request, it asks its node's Sentinel for the primary."""

import os
import socket
from typing import Any, BinaryIO

from lines import ADDRESS, UNAVAILABLE, Body, error, serve

SENTINEL = (ADDRESS, 26379)
PEERS = len(os.environ["NODES"].split()) - 1


def parse(stream: BinaryIO) -> Any:
    """Reads one value of the Redis protocol. None of ours has a line break."""
    line = stream.readline().decode()
    if not line.endswith("\r\n") or line[0] == "-":
        raise OSError(line.strip() or "connection closed")
    match line[0]:
        case "*":
            return [parse(stream) for _ in range(int(line[1:]))]
        case "$":
            if not (value := stream.readline()).endswith(b"\r\n"):
                raise OSError("connection closed")
            return value.decode().strip()
        case _:
            return line[1:].strip()


def call(server: tuple[str, int], command: str) -> Any:
    with socket.create_connection(server, timeout=1) as connection, connection.makefile("rb") as stream:
        connection.sendall(command.encode() + b"\r\n")
        return parse(stream)


def primary() -> tuple[str, int]:
    host, port = call(SENTINEL, "SENTINEL GET-MASTER-ADDR-BY-NAME main")
    return host, int(port)


def handle(request: Body) -> Body:
    match request:
        case {"type": "init"}:
            if any(len(call(SENTINEL, f"SENTINEL {role} main")) < PEERS for role in ("REPLICAS", "SENTINELS")):
                return error(UNAVAILABLE, "the Sentinel has not found all nodes yet")
        case {"type": "add", "element": element}:
            call(primary(), f"SADD elements {element}")
        case {"type": "read"}:
            return {"value": [int(element) for element in call(primary(), "SMEMBERS elements")]}
        case _:
            raise NotImplementedError(request)
    return {}


serve(handle)
