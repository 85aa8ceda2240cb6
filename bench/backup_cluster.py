"""Three members on loopback with a continuous backup, for `backup` and `backup-s3`."""

import json
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from typing import Any

# No proxy, and none of the user's credentials or settings.
ENVIRONMENT = {"PATH": os.environ["PATH"]}


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def until(what: str, happened: Callable[[], object]) -> None:
    deadline = time.monotonic() + 90
    while time.monotonic() < deadline:
        with suppress(OSError, HTTPException):
            if happened():
                return
        time.sleep(0.1)
    raise SystemExit(f"timed out: {what}")


def request(port: int, method: str, path: str, body: str = "") -> str:
    with closing(HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
        connection.request(method, path, body)
        response = connection.getresponse()
        if response.status >= 300:
            raise HTTPException(f"{method} {path}: {response.status}")
        return response.read().decode()


def run(*command: str) -> str:
    return subprocess.run(command, env=ENVIRONMENT, stdout=subprocess.PIPE, text=True, check=True, timeout=120).stdout


@contextmanager
def running(*command: str, output: int | None = None) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(command, env=ENVIRONMENT, stdout=output, stderr=output) as process:
        try:
            yield process
        finally:
            process.kill()


@dataclass
class Member:
    process: subprocess.Popen[bytes]
    port: int

    @property
    def endpoint(self) -> str:
        return f"--endpoints=127.0.0.1:{self.port}"

    def call(self, path: str, **fields: object) -> Any:
        return json.loads(request(self.port, "POST", f"/v3/{path}", json.dumps(fields)))

    def revision(self) -> int:
        return int(self.call("maintenance/status")["header"]["revision"])

    def metric(self, name: str) -> float:
        return float(request(self.port, "GET", "/metrics").split(f"\n{name} ")[1].split()[0])

    def await_backup(self) -> None:
        revision = self.revision()
        until(f"the backup has revision {revision}", lambda: self.metric("synod_backup_revision") >= revision)


def leader(members: list[Member]) -> Member:
    def leaders() -> list[Member]:
        return [it for it in members if it.process.poll() is None and it.metric("etcd_server_is_leader")]

    until("a leader", leaders)
    return leaders()[0]


@contextmanager
def cluster(synod: str, *flags: str) -> Iterator[list[Member]]:
    """At the end the members are killed, and their data is deleted."""
    ports = free_ports(6)
    urls = [f"http://127.0.0.1:{port}" for port in ports]
    peers = ",".join(f"m{i}={urls[3 + i]}" for i in range(3))
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        members = []
        for i in range(3):
            process = running(synod, "serve", f"--name=m{i}", f"--data-dir={directory}/m{i}", f"--initial-cluster={peers}",
                              f"--listen-client-urls={urls[i]}", f"--advertise-client-urls={urls[i]}",
                              f"--listen-peer-urls={urls[3 + i]}", f"--initial-advertise-peer-urls={urls[3 + i]}",
                              "--election-timeout=1000", "--log-level=error", *flags)
            members.append(Member(stack.enter_context(process), ports[i]))
        yield members


def restore(synod: str, url: str, *flags: str) -> Any:
    with tempfile.TemporaryDirectory() as directory:
        return json.loads(run(synod, "backup", "restore", url, f"--output={directory}/db", "-w", "json", *flags))
