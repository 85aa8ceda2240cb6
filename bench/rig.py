"""Clusters for the scripts in this directory: a client of `synod-rig` (lab/rig/src/main.rs), and of the JSON gateway."""

import base64
import json
import os
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
# All that members and commands get: no proxy, and none of the user's credentials or settings.
ENVIRONMENT = {name: os.environ[name] for name in ("PATH", "TMPDIR") if name in os.environ}
# The factor by which a script lengthens its own timeouts in the slow profile.
SLOW_FACTOR = 5

Json = dict[str, Any]


class CallError(Exception):
    """A server refused a request, or did not answer."""


def encode(data: bytes | str) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def until[T](what: str, attempt: Callable[[], T]) -> T:
    """Repeats an attempt until its result is true, and returns that. A failed call is repeated too."""
    deadline = time.monotonic() + 90
    cause = ""
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except CallError as error:
            cause = f"; last error: {error}"
        time.sleep(0.1)
    sys.exit(f"timed out: {what}{cause}")


def request(port: int, method: str, path: str, body: str = "", token: str = "", timeout: float = 60, tls: ssl.SSLContext | None = None) -> str:
    address = "127.0.0.1", port
    connection = HTTPSConnection(*address, timeout=timeout, context=tls) if tls else HTTPConnection(*address, timeout=timeout)
    with closing(connection):
        try:
            connection.request(method, path, body, {"Authorization": token} if token else {})
            response = connection.getresponse()
            text = response.read().decode()
        except (OSError, HTTPException) as error:
            raise CallError(f"{method} {path}: {error}") from error
    if response.status >= 300:
        raise CallError(f"{method} {path}: {response.status} {text}")
    return text


def run(*command: str) -> str:
    return subprocess.run(command, env=ENVIRONMENT, stdout=subprocess.PIPE, text=True, check=True, timeout=120).stdout


@contextmanager
def running(*command: str, output: int | None = None) -> Iterator[subprocess.Popen[bytes]]:
    """A process that is not a member, such as a load."""
    with subprocess.Popen(command, env=ENVIRONMENT, stdout=output, stderr=output) as process:
        try:
            yield process
        finally:
            process.kill()


def restore(synod: str, url: str, *flags: str) -> Any:
    """Restores a continuous backup into a temporary file, and returns the report."""
    with tempfile.TemporaryDirectory() as directory:
        return json.loads(run(synod, "backup", "restore", url, f"--output={directory}/db", "-w", "json", *flags))


class Cluster:
    """The members of one `synod-rig` process. Only one thread may send it commands; any may call the members."""

    def __init__(self, rig: subprocess.Popen[str], settings: Json) -> None:
        self.rig = rig
        created = self.command("create", **settings)
        self.members = [Member(self, number, **fields) for number, fields in enumerate(created["members"])]
        self.tls_files: dict[str, str] = created.get("tls", {})
        self.tls_flags = [f"--{flag}={file}" for flag, file in self.tls_files.items()]
        self.tls: ssl.SSLContext | None = None
        if files := created.get("tls"):
            self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            self.tls.load_verify_locations(files["cacert"])
            self.tls.load_cert_chain(files["cert"], files["key"])

    def command(self, name: str, **fields: object) -> Json:
        assert self.rig.stdin and self.rig.stdout
        print(json.dumps({"command": name, **fields}, default=str), file=self.rig.stdin, flush=True)
        answer: Json = json.loads(self.rig.stdout.readline() or '{"error": "it has exited"}')
        if "error" in answer:
            sys.exit(f"synod-rig: {name}: {answer['error']}")
        return answer

    def add(self) -> Member:
        """Prepares one more member. The caller announces it to the cluster, and starts it."""
        self.members.append(Member(self, len(self.members), **self.command("add")))
        return self.members[-1]

    def run(self, program: str, *arguments: str, member: Member | None = None) -> str:
        """Runs a program that must succeed. In the slow profile it runs on the member's machine, or else far from all members."""
        result = self.command("run", program=program, arguments=arguments, member=member.number if member else None)
        if result["status"] != 0:
            sys.exit(f"{program} {' '.join(arguments)}: {result['stderr']}")
        return str(result["stdout"])

    def await_ready(self) -> None:
        self.command("ready")

    def leader(self) -> Member:
        return self.members[int(self.command("leader")["member"])]

    def kill(self) -> None:
        self.command("kill-all")


@dataclass
class Member:
    """A process that can be started again, and its client port."""

    cluster: Cluster
    number: int
    name: str
    port: int
    client_url: str
    peer_url: str
    data: str
    log: str
    peer_port: int = 0
    pid: int = 0

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    @property
    def endpoint(self) -> str:
        return f"--endpoints=127.0.0.1:{self.port}"

    def start(self, program: Path | None = None, flags: Sequence[str] = ()) -> None:
        """Starts its last program or another one, and does not wait until it serves. The flags stay in effect."""
        self.pid = self.cluster.command("start", member=self.number, program=program, flags=flags)["pid"]

    def stop(self) -> None:
        self.cluster.command("stop", member=self.number)

    def kill(self) -> None:
        self.cluster.command("kill", member=self.number)

    @contextmanager
    def paused(self) -> Iterator[None]:
        self.cluster.command("pause", member=self.number)
        try:
            yield
        finally:
            self.cluster.command("resume", member=self.number)

    def slow_disk(self, seconds: float) -> None:
        self.cluster.command("slow-disk", member=self.number, seconds=seconds)

    def is_running(self) -> bool:
        return bool(self.cluster.command("running", member=self.number)["running"])

    def call(self, path: str, body: Json | None = None, token: str = "", timeout: float = 60) -> Json:
        return dict(json.loads(request(self.port, "POST", f"/v3/{path}", json.dumps(body or {}), token, timeout, self.cluster.tls)))

    def listed(self, other: Member) -> Json | None:
        """The entry of this member's list that has the other's peer URL."""
        entries = self.call("cluster/member/list", {"linearizable": True})["members"]
        return next((entry for entry in entries if other.peer_url in entry.get("peerURLs", [])), None)

    def revision(self) -> int:
        return int(self.call("maintenance/status")["header"]["revision"])

    def hash(self, revision: int = 0) -> int:
        """HashKV at a revision, or at the newest."""
        return int(self.call("maintenance/hashkv", {"revision": revision})["hash"])

    def metric(self, name: str) -> float:
        return float(request(self.port, "GET", "/metrics", tls=self.cluster.tls).split(f"\n{name} ")[1].split()[0])

    def await_backup(self) -> None:
        revision = self.revision()
        until(f"the backup has revision {revision}", lambda: self.metric("synod_backup_revision") >= revision)


def find_rig(program: Path) -> str:
    """The program that SYNOD_RIG names, or the one next to the tested program or to SYNOD, or a new build."""
    if named := os.environ.get("SYNOD_RIG"):
        return named
    for neighbour in (program, Path(os.environ.get("SYNOD") or program)):
        if (beside := neighbour.with_name("synod-rig")).is_file():
            return str(beside)
    build = ["cargo", "build", "--package=synod-rig", "--message-format=json-render-diagnostics"]
    messages = map(json.loads, subprocess.check_output(build, cwd=ROOT).splitlines())
    return next(str(message["executable"]) for message in messages if message.get("executable"))


@contextmanager
def prepared(
    program: Path | str,
    *flags: str,
    size: int = 3,
    directory: Path | str | None = None,
    logs: Path | None = None,
    tls: bool = False,
    slow: bool = False,
    network: Json | None = None,
) -> Iterator[Cluster]:
    """A cluster of Synod or etcd whose members have not started. At the end they are killed.

    Data and logs are in a temporary directory, unless the caller provides its own.
    With `tls`, all ports use mutual TLS: clients need the cluster's `tls_flags`.
    `slow` selects the slow profile, which includes `tls`. Only `Cluster.run` reaches a `client_url` there; `Member.call` is not delayed.
    `network` has the rig's settings for relays between the members, such as `round_trip_ms`.
    """
    settings = {"program": program, "members": size, "flags": ["--log-level=error", *flags], "directory": directory, "logs": logs}
    settings.update(network or {})
    if tls:
        settings["tls"] = True
    if slow:
        settings["slow"] = True
    command = [find_rig(Path(program).absolute())]
    # Leaving the block closes the rig's input, and waits until it has removed everything.
    with subprocess.Popen(command, env=ENVIRONMENT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as rig:
        created = Cluster(rig, settings)
        try:
            yield created
        except (Exception, SystemExit):
            for member in created.members:
                if Path(member.log).exists() and (log := Path(member.log).read_text(errors="replace")):
                    print(f"the log of {member.name} ends with:\n{log[-2000:]}", file=sys.stderr)
            raise


@contextmanager
def started(program: Path | str, *flags: str, size: int = 3, directory: str | None = None) -> Iterator[Cluster]:
    """As `prepared`, with all members ready to serve."""
    with prepared(program, *flags, size=size, directory=directory) as cluster:
        for member in cluster.members:
            member.start()
        cluster.await_ready()
        yield cluster
