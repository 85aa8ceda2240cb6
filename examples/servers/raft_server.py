"""raft_server.py [BUG]: serves the Raft node of examples/nodes. Peers talk over UDP, and clients over TCP.

Like many real servers, it lets a request wait while the node is cut off.
"""

import itertools
import json
import os
import socket
import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path

from lines import ADDRESS, UNKNOWN, Body

NAME = os.environ["NODE"]
PORT = 7000
ENTRIES_PER_DATAGRAM = 10

program = Path(__file__).resolve().parents[1] / "nodes/raft.py"
node = subprocess.Popen([sys.executable, "-B", program, *sys.argv[1:]], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
peers = socket.socket(type=socket.SOCK_DGRAM)
peers.bind((ADDRESS, PORT))
addresses = dict(zip(os.environ["NODES"].split(), os.environ["ADDRESSES"].split(), strict=True))
waiting: dict[int, socket.socket] = {}
# Timeouts are reported only when a peer is heard again.
withheld: list[Body] = []


def deliver(line: bytes) -> None:
    assert node.stdin
    node.stdin.write(line)
    node.stdin.flush()


def ask(request: Body, number: int) -> None:
    deliver(json.dumps({"src": "client", "body": {**request, "msg_id": number}}).encode() + b"\n")


def receive_from_peers() -> None:
    while True:
        deliver(peers.recv(1 << 16))
        while withheld:
            answer(withheld.pop())


def receive_from_client(connection: socket.socket, number: int) -> None:
    with connection, connection.makefile() as lines:
        waiting[number] = connection
        for request in map(json.loads, lines):
            # The client's init waits for a quorum, as it would if it created a table.
            ask({"type": "write", "key": -1, "value": 0} if request["type"] == "init" else request, number)
        del waiting[number]


def accept_clients() -> None:
    listener = socket.create_server((ADDRESS, PORT))
    for number in itertools.count(1):
        threading.Thread(target=receive_from_client, args=(listener.accept()[0], number), daemon=True).start()


def answer(reply: Body) -> None:
    connection = waiting.get(reply.pop("in_reply_to"))
    if reply["type"] != "error":
        del reply["type"]
    if connection:
        # The client may have been killed in the meantime.
        with suppress(OSError):
            connection.sendall(json.dumps(reply).encode() + b"\n")


ask({"type": "init", "node_id": NAME, "node_ids": list(addresses)}, 0)
threading.Thread(target=receive_from_peers, daemon=True).start()
threading.Thread(target=accept_clients, daemon=True).start()
assert node.stdout
for line in node.stdout:
    message = json.loads(line)
    body = message["body"]
    if message["dest"] != "client":
        # A leader sends the other entries when the follower has acknowledged these.
        del body.get("entries", [])[ENTRIES_PER_DATAGRAM:]
        peers.sendto(json.dumps(message).encode() + b"\n", (addresses[message["dest"]], PORT))
    elif body.get("code") == UNKNOWN:
        withheld.append(body)
    else:
        answer(body)
