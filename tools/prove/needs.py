"""Installs and builds what parts need, each at most once in a run."""

import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

from . import shell
from .register import Failure, Need, Part

BUILD_MINUTES_MAX = 120
VERSION_SECONDS_MAX = 30


def is_prebuilt(need: Need) -> bool:
    """Whether the user has replaced a build, so that a result says nothing about this checkout."""
    return bool(need.command and os.environ.get(need.variable))


def debian_commands(packages: list[str]) -> list[str]:
    def is_installed(package: str) -> bool:
        query = ["dpkg-query", "--show", "--showformat=${db:Status-Status}", package]
        return subprocess.run(query, capture_output=True, check=False).stdout.startswith(b"installed")

    if packages and not shutil.which("dpkg-query"):
        raise Failure(f"needs Debian, for the packages {shlex.join(packages)}")
    missing = shlex.join(package for package in packages if not is_installed(package))
    if not missing:
        return []
    if os.geteuid():
        raise Failure(f"run as root: apt-get install {missing}")
    install = "DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends"
    return ["apt-get update -qq", f"{install} {missing}"]


def conda_commands(need: Need, tools: Path) -> list[str]:
    """Only the named programs are linked: the rest of an environment would hide those of the system."""
    prefix = tools / "_".join(need.conda).replace("=", "-")
    programs = [prefix / "bin" / name for name in need.files]
    commands = [["ln", "-sf", *map(str, programs), str(tools / "bin")]]
    if not all(program.exists() for program in programs):
        if not shutil.which("micromamba"):
            raise Failure(f"install micromamba, to get {shlex.join(need.conda)}")
        create = ["micromamba", "create", "-yq", "--override-channels", "-c", "conda-forge", "-p", str(prefix)]
        commands.insert(0, create + need.conda)
    return [shlex.join(command) for command in commands]


def check_version(program: Path, version: str) -> None:
    """2.10 stands for any 2.10.x. Only the first line counts: later ones name the compiler."""
    try:
        ran = subprocess.run([program, "--version"], capture_output=True, timeout=VERSION_SECONDS_MAX, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Failure(f"cannot run {program.name} --version: {error}") from error
    line = ran.stdout.decode(errors="replace").partition("\n")[0]
    if not re.search(rf"(?<![\d.]){re.escape(version)}(?![\d-])", line):
        raise Failure(f"{program.name} is not version {version}; it reports {line!r}")


class Provider:
    """Keeps the environment of all commands, and the outcome of each need."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.target = root / os.environ.get("CARGO_TARGET_DIR", "target")
        self.logs = self.target / "prove/logs"
        self.tools = self.target / "prove/tools"
        for directory in (self.logs, self.tools / "bin", root / "target"):
            directory.mkdir(parents=True, exist_ok=True)
        # Such variables would shorten a check, or point it at a cluster of the user's.
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("SYNOD", "ETCD"))}
        self.environment = inherited | {
            "TARGET": str(self.target),
            "TOOLS": str(self.tools),
            "PATH": f"{self.tools}/bin:{os.environ['PATH']}",
            "SYNOD_NO_SKIP": "1",
            "PYTHONUNBUFFERED": "1",
        }
        self.errors: dict[str, str | None] = {}

    def provide(self, part: Part, log: Path) -> dict[str, str]:
        """The environment for the part's command."""
        # Builds come last, so that a missing program is reported at once.
        for need in sorted(part.needs, key=lambda need: bool(need.path)):
            if need.name not in self.errors:
                try:
                    self.prepare(need, log)
                    self.errors[need.name] = None
                except Failure as failure:
                    self.errors[need.name] = f"needs {need.name}: {failure}" + (f"; {need.help}" if need.help else "")
            if error := self.errors[need.name]:
                raise Failure(error)
        return self.environment | {need.variable: str(self.location(need)) for need in part.needs if need.variable}

    def location(self, need: Need) -> Path:
        if named := os.environ.get(need.variable):
            return Path(named).absolute()
        if not need.path:
            raise Failure(f"{need.variable} is not set")
        return self.target / need.path

    def prepare(self, need: Need, log: Path) -> None:
        commands = debian_commands(need.debian)
        if need.conda:
            commands += conda_commands(need, self.tools)
        if need.command and not is_prebuilt(need):
            commands.append(need.command)
        for command in commands:
            shell.run(command, self.root, self.environment, log, BUILD_MINUTES_MAX)
        if need.variable and not self.location(need).exists():
            raise Failure(f"{need.variable} names {self.location(need)}, which does not exist")
        directory = self.location(need) if need.variable else self.tools / "bin"
        if missing := [name for name in need.files if not (directory / name).exists()]:
            raise Failure(f"{', '.join(missing)} not found")
        if need.version:
            check_version(directory / need.files[0], need.version)
