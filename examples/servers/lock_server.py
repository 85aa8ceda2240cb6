"""lock_server.py [monotonic]: one lock with a lease, and one value that the lock is meant to protect.

The lease expires by the wall clock, which is a mistake: when the clock jumps ahead, two clients hold the lock at once.
With the argument `monotonic` it uses a clock that does not jump.
"""

import os
import socketserver
import sys
import threading
import time

LEASE_SECONDS = 3

clock = time.monotonic if sys.argv[1:] == ["monotonic"] else time.time


class Handler(socketserver.StreamRequestHandler):
    """Serves one client, whose commands are lines: acquire, release, get, and put followed by a value."""

    change = threading.Condition()
    holder: Handler | None = None
    expiry = 0.0
    value = ""

    def acquire(self) -> None:
        while Handler.holder and clock() < Handler.expiry:
            Handler.change.wait(0.005)
        Handler.holder = self
        Handler.expiry = clock() + LEASE_SECONDS
        print(f"{time.time():.3f} port {self.client_address[1]} has the lock", flush=True)

    def handle(self) -> None:
        for line in self.rfile:
            command, _, argument = line.decode().strip().partition(" ")
            with Handler.change:
                if command == "acquire":
                    self.acquire()
                elif command == "release" and Handler.holder is self:
                    Handler.holder = None
                    Handler.change.notify()
                elif command == "put":
                    Handler.value = argument
                reply = Handler.value if command == "get" else "ok"
            self.wfile.write(reply.encode() + b"\n")


socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer((os.environ["ADDRESS"], 7000), Handler).serve_forever()
