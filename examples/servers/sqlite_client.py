"""Passes each request on to sqlite_server.py or raft_server.py."""

import json
import socket

from lines import ADDRESS, Body, serve


def handle(request: Body) -> Body:
    with socket.create_connection((ADDRESS, 7000)) as connection, connection.makefile() as replies:
        connection.sendall(json.dumps(request).encode() + b"\n")
        reply = replies.readline()
    if not reply.endswith("\n"):
        raise OSError("the server has closed the connection")
    return dict(json.loads(reply))


serve(handle)
