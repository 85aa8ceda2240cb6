"""The workload g-set on NATS JetStream. Each element is a message with its own subject in one stream."""

import json
import os
import socket

from lines import ADDRESS, Body, serve

REPLICAS = min(3, len(os.environ["NODES"].split()))


def call(subject: str, **request: object) -> Body:
    """Publishes a message on a new connection, and returns the reply of JetStream."""
    inbox, payload = "inbox." + os.urandom(8).hex(), json.dumps(request)
    commands = ['CONNECT {"verbose":false}', f"SUB {inbox} 1", f"PUB {subject} {inbox} {len(payload)}", payload, ""]
    with socket.create_connection((ADDRESS, 4222), timeout=1) as connection, connection.makefile("rb") as stream:
        connection.sendall("\r\n".join(commands).encode())
        for line in stream:
            if line.startswith(b"MSG ") and (text := stream.readline()).endswith(b"\r\n"):
                reply = dict(json.loads(text))
                if "error" in reply:
                    raise OSError(reply["error"]["description"])
                return reply
    raise OSError("connection closed")


def elements() -> list[int]:
    info = call("$JS.API.STREAM.INFO.elements", subjects_filter=">")
    # Without a leader any replica answers, however far behind it is.
    if not info["cluster"].get("leader"):
        raise OSError("the stream has no leader")
    return [int(subject.split(".")[1]) for subject in info["state"].get("subjects", {})]


def handle(request: Body) -> Body:
    match request:
        case {"type": "init"}:
            # This changes nothing if the stream exists.
            call("$JS.API.STREAM.CREATE.elements", name="elements", subjects=["add.*"], num_replicas=REPLICAS)
        case {"type": "add", "element": element}:
            call(f"add.{element}", element=element)
        case {"type": "read"}:
            return {"value": elements()}
        case _:
            raise NotImplementedError(request)
    return {}


serve(handle)
