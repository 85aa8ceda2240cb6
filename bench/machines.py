"""Members of Synod or etcd on machines of their own, which can die; and the time until such a cluster accepts a write."""

import shutil
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from rig import CallError, Cluster, Json, Member, encode, prepared, run, until

# The counters behind the critical alerts that no ordinary event may raise.
CRITICAL_COUNTERS = ["synod_history_conflicts_total", "synod_rollback_losses_total"]
# Seconds between two attempts to write. They overlap, because a put that was sent to a dead leader never returns.
ATTEMPT_EVERY = 0.1
ATTEMPT_MAX = 3.0
# Seconds after which a cluster counts as not recovered.
RECOVERY_MAX = 90.0


class OutageError(Exception):
    """A cluster has not recovered, a member has exited, or a critical alert was raised."""


def host(member: Member) -> str:
    return member.peer_url.split("//")[1].split(":")[0]


def initial_cluster(members: Sequence[Member]) -> str:
    return "--initial-cluster=" + ",".join(f"{member.name}={member.peer_url}" for member in members)


class Machines:
    """One cluster, and its operator."""

    def __init__(self, cluster: Cluster, program: Path) -> None:
        self.cluster = cluster
        self.members = cluster.members
        self.program = program
        self.is_etcd = program.name == "etcd"
        self.conditions: Json = {}
        # The members that should be running, by their numbers.
        self.started: dict[int, Member] = {}

    def network(self, **conditions: object) -> None:
        """Changes these fields of the rig's `Conditions`."""
        self.conditions.update(conditions)
        self.cluster.command("network", conditions=self.conditions)

    def start(self, *members: Member, flags: Sequence[str] = ()) -> None:
        for member in members:
            member.start(flags=flags)
            self.started[member.number] = member

    def kill(self, *members: Member) -> None:
        for member in members:
            member.kill()
            self.started.pop(member.number, None)

    def stop(self, member: Member) -> None:
        member.stop()
        del self.started[member.number]

    def wipe(self, *members: Member) -> None:
        self.kill(*members)
        for member in members:
            shutil.rmtree(member.data)

    def switch_off(self, *members: Member) -> None:
        """Their machines die, and drop all packets."""
        self.network(silent=[*self.conditions.get("silent", []), *(member.number for member in members)])
        self.kill(*members)

    def serve(self) -> None:
        """Starts all members, and waits until each has accepted a write."""
        self.start(*self.members)
        for member in self.members:
            self.time_to_write(member)

    def announce(self, at: Member, is_learner: bool) -> Member:
        """Adds a new member to the cluster, and does not start it."""
        new = self.cluster.add()

        def add() -> Json | None:
            with suppress(CallError):
                at.call("cluster/member/add", {"peerURLs": [new.peer_url], "isLearner": is_learner}, timeout=10)
            return at.listed(new)

        until(f"{new.name} is added", add)
        return new

    def tool(self, etcds_name: str, *arguments: str) -> None:
        """Runs a command of etcdctl or etcdutl, or the same command of Synod."""
        run(str(self.program.with_name(etcds_name) if self.is_etcd else self.program), *arguments)

    def time_to_write(self, member: Member, meanwhile: Callable[[float], None] = lambda _: None) -> float:
        """The seconds from now until the member acknowledges a put. `meanwhile` is called repeatedly, with the seconds so far."""
        began = time.monotonic()
        acknowledged: list[float] = []

        def attempt() -> None:
            with suppress(CallError):
                member.call("kv/put", {"key": encode("probe")}, timeout=ATTEMPT_MAX)
                acknowledged.append(time.monotonic() - began)

        while not acknowledged:
            if time.monotonic() - began > RECOVERY_MAX:
                self.check_health()
                raise OutageError(f"{member.name} has accepted no write for {RECOVERY_MAX:.0f} s")
            threading.Thread(target=attempt, daemon=True).start()
            time.sleep(ATTEMPT_EVERY)
            meanwhile(time.monotonic() - began)
        return min(acknowledged)

    def check_health(self) -> None:
        """Fails if a started member has exited, or has raised a critical alert."""
        for member in self.started.values():
            if not member.is_running():
                raise OutageError(f"{member.name} has exited")
            for counter in [] if self.is_etcd else CRITICAL_COUNTERS:
                if member.metric(counter) > 0:
                    raise OutageError(f"{member.name} has raised {counter}")


@contextmanager
def machines(program: Path, size: int, *flags: str, network: Json | None = None) -> Iterator[Machines]:
    """A cluster whose members have not started. `network` replaces the machines by other settings of the rig."""
    with prepared(program, "--log-level=warn", *flags, size=size, network=network or {"machines": True}) as cluster:
        yield Machines(cluster, program)
