"""Runs a command with a time limit, and stops the processes that it leaves behind."""

import fcntl
import math
import os
import signal
import subprocess
import threading
import time
from contextlib import suppress
from pathlib import Path

from .register import Failure

CLEANUP_SECONDS_MAX = 10
# A command of the lowest priority may wait for all others.
WAITING_MINUTES_MAX = 24 * 60

# Stops the commands of all threads.
interrupted = threading.Event()


def as_simulation(command: str, minutes: float, has_lowest_priority: bool) -> tuple[str, float]:
    """The command with a limit on its CPU time, and its limit in real time."""
    if has_lowest_priority:
        # With autogroups, Linux weighs whole sessions against each other.
        command = "renice 19 $$ >/dev/null; { echo 19 >/proc/self/autogroup; } 2>/dev/null || true\n" + command
    return f"ulimit -t {math.ceil(minutes * 60)}\n{command}", WAITING_MINUTES_MAX


def stop(process: subprocess.Popen[bytes]) -> None:
    """SIGINT comes first, so that scripts unmount their disks and delete their data."""
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGINT)
        deadline = time.monotonic() + CLEANUP_SECONDS_MAX
        while time.monotonic() < deadline:
            time.sleep(0.05)
            process.poll()
            os.killpg(process.pid, 0)
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def start_log(log: Path) -> None:
    """Empties the log, unless a command still writes to it: one of another run, or one whose runner was killed."""
    with log.open("ab") as output:
        try:
            fcntl.flock(output, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Failure(f"{log.stem} is still running; wait, or end the processes that `fuser {log}` lists") from None
        output.truncate(0)


def run(command: str, directory: Path, environment: dict[str, str], log: Path, minutes: float) -> None:
    with log.open("ab") as output:
        # The command inherits the lock with its output.
        fcntl.flock(output, fcntl.LOCK_SH)
        process = subprocess.Popen(
            ["bash", "-euo", "pipefail", "-c", command],
            cwd=directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    deadline = time.monotonic() + minutes * 60
    try:
        while (status := process.poll()) is None:
            if interrupted.wait(0.05):
                raise KeyboardInterrupt
            if time.monotonic() > deadline:
                raise Failure(f"not finished after {minutes:g} minutes")
    finally:
        stop(process)
    if status in (-signal.SIGKILL, 128 + signal.SIGKILL):
        raise Failure("killed, as happens without free memory, or to a simulation at its limit of CPU time")
    if status:
        raise Failure(f"exit status {status}")
