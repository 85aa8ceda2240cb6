"""Object stores on loopback for the tests of the continuous backup, and a proxy that adds faults."""

import hmac
import json
import socket
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from email.utils import formatdate
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from rig import ENVIRONMENT, encode, request, running, until

ACCESS_KEY, SECRET_KEY = "test-access", "test-secret"
PORT_FLAGS = [f"{part}.{port}" for part in ("master", "volume", "filer", "s3") for port in ("port", "port.grpc")]


def reserve_port() -> socket.socket:
    """While this socket is bound and does not listen, Linux lets a server bind its port, but gives it to no outgoing connection."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return reservation


RESERVATIONS = {flag: reserve_port() for flag in PORT_FLAGS}
PORTS = {flag: reservation.getsockname()[1] for flag, reservation in RESERVATIONS.items()}
# The port of whichever server runs.
PORT = PORTS["s3.port"]
SEEN: Counter[str] = Counter()
CHUNK_BYTES = 16_384


class Link:
    """The state of the proxy. `fault` takes the method and the path, and returns one of the words in `Proxy.forward`."""

    def __init__(self) -> None:
        self.fault: Callable[[str, str], str] = lambda _method, _path: ""
        self.bytes_per_second = float("inf")
        self.free_at = 0.0
        self.lock = threading.Lock()

    def carry(self, chunk: bytes) -> bytes:
        """All connections share the bandwidth."""
        with self.lock:
            done = self.free_at = max(self.free_at, time.monotonic()) + len(chunk) / self.bytes_per_second
        time.sleep(max(0, done - time.monotonic()))
        return chunk

    @contextmanager
    def faulty(self, fault: Callable[[str, str], str]) -> Iterator[None]:
        before, self.fault = self.fault, fault
        try:
            yield
        finally:
            self.fault = before


LINK = Link()


class Proxy(BaseHTTPRequestHandler):
    """Passes signed requests on unchanged."""

    def forward(self) -> None:
        with suppress(OSError, HTTPException), closing(HTTPConnection("127.0.0.1", PORT, timeout=60)) as server:
            length = int(self.headers.get("Content-Length", 0))
            body = b"".join(LINK.carry(self.rfile.read(min(CHUNK_BYTES, left))) for left in range(length, 0, -CHUNK_BYTES))
            if len(body) < length:
                return
            SEEN["requests"] += 1
            SEEN["checksums"] += "x-amz-checksum-sha256" in self.headers
            fault = LINK.fault(self.command, self.path)
            SEEN[fault or "forwarded"] += 1
            if fault == "throttled":
                self.respond(503, [], b"<Error><Code>SlowDown</Code></Error>")
            elif fault == "denied":
                self.respond(403, [], b"<Error><Code>AccessDenied</Code></Error>")
            elif fault == "object lost":
                self.respond(201, [("ETag", '"0"')], b"")
            else:
                server.request(self.command, self.path, body, dict(self.headers))
                response = server.getresponse()
                body = response.read()
                if fault == "reply lost":
                    # Until the client closes the connection.
                    self.rfile.read(1)
                else:
                    self.respond(response.status, response.getheaders(), body, 0.5 if fault == "reply cut" else 1)

    def respond(self, status: int, headers: list[tuple[str, str]], body: bytes, share: float = 1) -> None:
        self.send_response_only(status)
        for name, value in ({"content-length": str(len(body))} | {name.lower(): value for name, value in headers}).items():
            if name not in ("transfer-encoding", "connection"):
                self.send_header(name, value)
        self.end_headers()
        body = body[: int(len(body) * share)]
        for at in range(0, len(body), CHUNK_BYTES):
            self.wfile.write(LINK.carry(body[at : at + CHUNK_BYTES]))

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = do_PROPFIND = do_MKCOL = forward


def start_proxy() -> str:
    """Points all members and commands to the proxy, with the servers' credentials. Returns its URL."""
    ThreadingHTTPServer.request_queue_size = 128
    proxy = ThreadingHTTPServer(("127.0.0.1", 0), Proxy)
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{proxy.server_port}"
    # With the newline that a secret from a file has.
    ENVIRONMENT.update(AWS_ENDPOINT=url, AWS_ACCESS_KEY_ID=f"{ACCESS_KEY}\n", AWS_SECRET_ACCESS_KEY=SECRET_KEY)
    ENVIRONMENT["AZURE_STORAGE_CONNECTION_STRING"] = f"AccountName=synod;AccountKey={encode(SECRET_KEY)};BlobEndpoint={url}/synod"
    return url


def is_listening() -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", PORT)) == 0


@contextmanager
def seaweedfs(directory: Path) -> Iterator[subprocess.Popen[bytes]]:
    credentials = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
    identity = {"name": "synod", "credentials": credentials, "actions": ["Read", "Write", "List"]}
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    command = ["weed", "-logtostderr", "server", f"-dir={directory}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
               "-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=64", "-volume.max=32",
               "-volume.minFreeSpace=0", "-s3", f"-s3.config={directory}/s3.json", "-s3.port.iceberg=0",
               f"-s3.localSocket={directory}/s3.sock", f"-filer.localSocket={directory}/filer.sock",
               *(f"-{flag}={port}" for flag, port in PORTS.items())]
    with (directory / "log").open("w") as log, running(*command, output=log.fileno()) as server:
        try:
            until("SeaweedFS serves", lambda: request(PORTS["s3.port"], "GET", "/status") is not None)
            yield server
        except BaseException:
            print((directory / "log").read_text()[-2000:])
            raise


def filer(method: str, path: str, body: str = "") -> None:
    """Changes the bucket behind the S3 interface."""
    request(PORTS["filer.port"], method, f"/buckets/backups/{path}", body)


@contextmanager
def azurite(_directory: Path) -> Iterator[subprocess.Popen[bytes]]:
    """With the container `backups`."""
    ENVIRONMENT["AZURITE_ACCOUNTS"] = f"synod:{encode(SECRET_KEY)}"
    flags = ["--blobHost=127.0.0.1", f"--blobPort={PORT}", "--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck"]
    with running("azurite-blob", *flags, output=subprocess.DEVNULL) as server:
        until("Azurite serves", is_listening)
        headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        signed = ["PUT", *[""] * 11, *map(":".join, headers.items()), "/synod/synod/backups", "restype:container"]
        signature = hmac.digest(SECRET_KEY.encode(), "\n".join(signed).encode(), "sha256")
        headers["Authorization"] = f"SharedKey synod:{encode(signature)}"
        with closing(HTTPConnection("127.0.0.1", PORT, timeout=60)) as connection:
            connection.request("PUT", "/synod/backups?restype=container", headers=headers)
            assert connection.getresponse().status == 201
        yield server


@contextmanager
def rclone(directory: Path) -> Iterator[subprocess.Popen[bytes]]:
    flags = [f"--addr=127.0.0.1:{PORT}", "--config=/dev/null", f"--cache-dir={directory}/cache"]
    with running("rclone", "serve", "webdav", str(directory), *flags, output=subprocess.DEVNULL) as server:
        until("rclone serves", is_listening)
        yield server
