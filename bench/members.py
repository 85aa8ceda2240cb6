"""Members on loopback, and a load on their leader, for the measurements in this folder."""

import json
import os
import socket
import subprocess
import time
from pathlib import Path

HOME = Path(__file__).resolve().parent.parent
SYNOD = os.environ.get("SYNOD", HOME / "target/release/synod")


def free_ports(count):
    held = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [one.getsockname()[1] for one in held]
    for one in held:
        one.close()
    return ports


def start(folder, flags=(), count=3, program=SYNOD):
    """The members' processes and client addresses."""
    ports = free_ports(2 * count)
    peers = ",".join(f"m{i}=http://127.0.0.1:{ports[count + i]}" for i in range(count))
    members = []
    for i in range(count):
        client, peer = (f"http://127.0.0.1:{ports[place]}" for place in (i, count + i))
        command = [program, "serve", f"--name=m{i}", f"--data-dir={folder}/m{i}", f"--listen-client-urls={client}",
                   f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}",
                   f"--initial-advertise-peer-urls={peer}", f"--initial-cluster={peers}", "--log-level=error", *flags]
        members.append((subprocess.Popen(command), f"127.0.0.1:{ports[i]}"))
    return members


def leader(members):
    """The place of the member that leads."""
    for _ in range(200):
        for place, (_, address) in enumerate(members):
            asked = subprocess.run([SYNOD, "status", f"--endpoints={address}", "-w", "json"], capture_output=True)
            if asked.returncode == 0:
                status = json.loads(asked.stdout)[0]["Status"]
                if status.get("leader") and status["leader"] == status["header"]["member_id"]:
                    return place
        time.sleep(0.1)
    raise SystemExit("no member leads within 20 s")


def load(kind, address, pids, seconds, connections=20, streams=50, more=()):
    """Starts a load, which prints JSON at its end."""
    command = [SYNOD, "bench", "load", kind, "--endpoints", address, f"--connections={connections}", f"--streams={streams}",
               f"--seconds={seconds}", f"--pids={pids}", "--json", *more]
    return subprocess.Popen(command, stdout=subprocess.PIPE)
