"""Runs the gate, the long checks or the benchmarks, and renders their results. See tools/prove/README.md."""

import argparse
import signal
import sys
from pathlib import Path

from . import pages, records, register
from .register import Failure, Part
from .runner import Runner


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="just prove", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="gate (default), long, benchmarks, a group or a part")
    mode = parser.add_mutually_exclusive_group()
    for flag, meaning in {
        "--list": "print the parts, with their groups and last results (default: all parts)",
        "--again": "also repeat parts that have succeeded on this code",
        "--index": "only render the index and the figures from the recorded results",
    }.items():
        mode.add_argument(flag, action="store_true", help=meaning)
    options = parser.parse_intermixed_args()
    if options.index and options.names:
        parser.error("--index takes no names")
    return options


def show(root: Path, parts: list[Part]) -> None:
    known = records.load(root, parts)
    for part in parts:
        status = "not run"
        if runs := known[part.name]:
            success = "measured" if part.is_benchmark else "passed"
            status = f"{'failed' if runs[-1].failure else success} at {runs[-1].commit}"
        print(f"{part.name:30} {part.tier:11} {','.join(part.groups):26} {status:21} {part.claim}")


def run(runner: Runner, chosen: list[Part], repeats: bool) -> bool:
    if runner.uncommitted:
        print(f"NOTHING WILL BE RECORDED, because this code is not committed: {', '.join(runner.uncommitted)}", flush=True)
    due = [part for part in chosen if repeats or not runner.is_done(part)]
    failed = runner.run_all(due)
    summary = f"{len(due) - len(failed)} succeeded, {len(chosen) - len(due)} had succeeded before, {len(failed)} failed"
    print(f"{summary}: {', '.join(failed)}" if failed else summary)
    return not failed


def main() -> bool:
    options = arguments()
    root = register.find_root(Path.cwd())
    parts = register.load(root)
    named = register.select(parts, options.names)
    if options.list:
        show(root, named or parts)
        return True
    if options.index:
        pages.update(root, parts)
        return True
    return run(Runner(root, parts), named or register.select(parts, ["gate"]), repeats=options.again)


if __name__ == "__main__":
    # A command has a session of its own, so only the runner can stop it.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # as under nohup
        signal.signal(signal.SIGHUP, signal.default_int_handler)
    try:
        sys.exit(0 if main() else 1)
    except (Failure, OSError) as error:
        sys.exit(f"prove: {error}")
    except KeyboardInterrupt:
        sys.exit("prove: interrupted; the same command resumes")
