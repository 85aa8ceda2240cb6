"""Machines for Kubernetes: each node is a tree of processes in namespaces and cgroups of its own.

The nodes share a bridge in a network namespace that has no other link. Their cgroups are children of the caller's, so the
caller's limits still hold. They die with the thread that has booted them.
"""

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
HIERARCHIES = ["cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "blkio", "pids", "systemd"]
COMMAND_SECONDS_MAX = 600
DIES_WITH_PARENT = ["setpriv", "--pdeathsig", "KILL"]


class Failure(Exception):
    """A step has not done what the manual says."""


def require(holds: object, reason: str) -> None:
    if not holds:
        raise Failure(reason)


def until[T](what: str, probe: Callable[[], T | None], seconds: float = 300, pause: float = 2) -> T:
    """Repeats the probe until it neither fails nor returns a false value."""
    deadline = time.monotonic() + seconds
    while True:
        reason = ""
        try:
            if outcome := probe():
                return outcome
        except Failure as failure:
            reason = f": {failure}"
        require(time.monotonic() < deadline, f"not within {seconds} s: {what}{reason}")
        time.sleep(pause)


def own_cgroups() -> dict[str, Path]:
    """The directory of this process's cgroup in each hierarchy."""
    groups = {}
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, name, path = line.split(":", 2)
        name = name.removeprefix("name=")
        groups[name] = Path("/sys/fs/cgroup") / name / path.lstrip("/")
    require(set(HIERARCHIES) <= set(groups), f"needs cgroups v1, with a hierarchy for each of {', '.join(HIERARCHIES)}")
    return {name: groups[name] for name in HIERARCHIES}


def create_cgroups(parents: dict[str, Path], name: str) -> dict[str, Path]:
    groups = {hierarchy: parent / name for hierarchy, parent in parents.items()}
    for group in groups.values():
        group.mkdir()
    for file in ("cpuset.cpus", "cpuset.mems"):
        (groups["cpuset"] / file).write_text((parents["cpuset"] / file).read_text())
    return groups


def remove_cgroups(groups: dict[str, Path]) -> None:
    def try_removal() -> bool:
        try:
            for group in groups.values():
                for directory, _, _ in os.walk(group, topdown=False):
                    os.rmdir(directory)
        except OSError as error:
            raise Failure(str(error)) from error
        return True

    until("the cgroups are empty", try_removal, seconds=60, pause=0.2)


class Lab:
    """The bridge, and the nodes on it. `directory` is the only one of the machine that nodes can write."""

    def __init__(self, directory: Path, tools: Path) -> None:
        self.directory = directory
        self.tools = tools
        self.nodes: list[Node] = []
        self.cgroups = create_cgroups(own_cgroups(), f"synod-kubelet-{os.getpid()}")
        (self.cgroups["memory"] / "memory.limit_in_bytes").write_text("6G")
        (self.cgroups["pids"] / "pids.max").write_text("4000")
        # The weight of one process for each node.
        (self.cgroups["cpu"] / "cpu.shares").write_text("3072")
        self.switch = subprocess.Popen([*DIES_WITH_PARENT, "unshare", "--net", "sh", "-c", "echo; exec sleep infinity"], stdout=subprocess.PIPE)
        assert self.switch.stdout
        require(self.switch.stdout.readline(), "cannot create a network namespace")
        self.on_switch("ip link set lo up")
        self.on_switch("ip link add br0 up address 02:00:00:00:00:fe type bridge")
        self.on_switch("ip address add 10.0.0.254/24 dev br0")
        # So that each lookup of an outside name fails at once.
        self.on_switch("echo 0 >/proc/sys/net/ipv4/icmp_ratelimit")

    def on_switch(self, script: str) -> None:
        subprocess.run(["nsenter", "--target", str(self.switch.pid), "--net", "sh", "-c", script], check=True)

    def add(self, name: str, number: int) -> Node:
        node = Node(self, name, number)
        self.nodes.append(node)
        node.boot()
        return node

    def close(self) -> None:
        for node in list(self.nodes):
            node.destroy()
        self.switch.kill()
        self.switch.wait()
        remove_cgroups(self.cgroups)


class Node:
    """A machine at 10.0.0.NUMBER. Its commands run in /var/home."""

    def __init__(self, lab: Lab, name: str, number: int) -> None:
        self.lab = lab
        self.name = name
        self.number = number
        self.address = f"10.0.0.{number}"
        self.hardware_address = f"02:00:00:00:00:{number:02x}"
        self.directory = lab.directory / "nodes" / name
        self.home = self.directory / "var/home"
        self.environment = {
            "PATH": f"/usr/local/sbin:{lab.tools}/kube/bin:/usr/sbin:/usr/bin",
            "HOME": "/var/home",
            "TMPDIR": "/var/tmp",
            "KUBECONFIG": "/etc/kubernetes/admin.conf",
        }
        self.unshare: subprocess.Popen[bytes] | None = None
        self.init_pid = 0
        self.cgroups: dict[str, Path] = {}
        for path in ("etc", "etc.work", "usr", "usr.work", "opt", "var/lib", "var/log", "var/tmp", "var/home"):
            (self.directory / path).mkdir(parents=True)
        (self.directory / "var/run").symlink_to("/run")

    def boot(self) -> None:
        self.cgroups = create_cgroups(self.lab.cgroups, self.name)
        join = "".join(f"echo $$ >'{group}/cgroup.procs'; " for group in self.cgroups.values())
        namespaces = ["--net", "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--fork", "--kill-child", "--mount-proc"]
        command = [*DIES_WITH_PARENT, "sh", "-ec", join + 'exec "$@"', "sh", "unshare", *namespaces, str(HERE / "init"), self.name, str(self.number)]
        variables = {"LAB": str(self.lab.directory), "TOOLS": str(self.lab.tools), "HIERARCHIES": " ".join(HIERARCHIES)}
        with open(self.directory / "var/log/init.log", "ab") as log:
            self.unshare = subprocess.Popen(
                command, env=self.environment | variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
        children = ["pgrep", "--parent", str(self.unshare.pid)]
        self.init_pid = int(until(f"{self.name} boots", lambda: subprocess.run(children, capture_output=True, check=False).stdout, 60, 0.1))
        self.lab.on_switch(f"ip link add {self.name} up master br0 type veth peer eth0 address {self.hardware_address} netns {self.init_pid}")
        # Until `init` has configured the link, /run may still be the machine's.
        until(f"{self.name} has its network", lambda: self.run("ip route show default"), 60, 0.2)
        until(f"containerd runs on {self.name}", lambda: self.run("ctr version"), 120, 0.2)

    def power_off(self) -> None:
        """Kills all processes at once. What they have written survives, even if it was not synced."""
        if not self.unshare:
            return
        # The kernel would remove the link only some time after the last process.
        self.lab.on_switch(f"ip link delete {self.name} || true")
        if self.init_pid and self.unshare.poll() is None:
            os.kill(self.init_pid, signal.SIGKILL)
        else:
            self.unshare.kill()
        self.unshare.wait()
        self.unshare = None
        self.init_pid = 0
        remove_cgroups(self.cgroups)

    def destroy(self) -> None:
        """Deletes the node with its disk, and keeps its logs."""
        self.power_off()
        logs = self.lab.directory / "logs"
        logs.mkdir(exist_ok=True)
        (self.directory / "var/log").rename(logs / f"{time.strftime('%H%M%S')}-{self.name}")
        shutil.rmtree(self.directory)
        self.lab.nodes.remove(self)

    def command(self, script: str) -> list[str]:
        require(self.init_pid, f"{self.name} is off")
        enter = ["nsenter", "--target", str(self.init_pid), "--mount", "--net", "--pid", "--uts", "--ipc"]
        return [*enter, "bash", "-euo", "pipefail", "-c", f"cd /var/home\n{script}"]

    def start(self, script: str) -> Job:
        return Job(self, script)

    def run(self, script: str, stdin: str = "") -> str:
        """Returns the script's standard output. Fails with all of its output if its status is not 0."""
        try:
            ran = subprocess.run(
                self.command(script), env=self.environment, input=stdin, capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX, check=False
            )
        except subprocess.TimeoutExpired as error:
            raise Failure(f"{self.name}: no end after {COMMAND_SECONDS_MAX} s:\n{script}") from error
        require(ran.returncode == 0, f"{self.name}: status {ran.returncode}:\n{script}\n{ran.stdout[-3000:]}{ran.stderr[-3000:]}")
        return ran.stdout.strip()


class Job:
    """A script in the background. It ends with its node at the latest."""

    def __init__(self, node: Node, script: str) -> None:
        self.log = node.directory / f"var/log/job-{time.time_ns()}.log"
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(node.command(script), env=node.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def output(self) -> str:
        return self.log.read_text(errors="replace").strip()

    def finish(self) -> str:
        until("a script ends", lambda: self.process.poll() is not None, COMMAND_SECONDS_MAX, 0.2)
        require(self.process.returncode == 0, f"status {self.process.returncode}: {self.process.args!r}\n{self.output()[-3000:]}")
        return self.output()
