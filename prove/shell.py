"""Runs a command with a time limit, and stops the processes that it leaves behind."""

import os
import signal
import subprocess
import time
from contextlib import suppress
from pathlib import Path

from .register import Failure

CLEANUP_SECONDS_MAX = 10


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


def run(command: str, directory: Path, environment: dict[str, str], log: Path, minutes: float) -> None:
    with log.open("ab") as output:
        process = subprocess.Popen(
            ["bash", "-euo", "pipefail", "-c", command],
            cwd=directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    try:
        status = process.wait(minutes * 60)
    except subprocess.TimeoutExpired:
        raise Failure(f"not finished after {minutes:g} minutes") from None
    finally:
        stop(process)
    if status:
        raise Failure(f"exit status {status}")
