"""Runs the long checks, and writes docs/evidence/README.md. A part that has passed on the same code is not repeated."""

import argparse
import signal
import sys
from pathlib import Path

from . import index, records, register, reproduce
from .checkout import Checkout, git
from .register import Failure, Part
from .runner import Runner


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="just prove", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="parts or groups (default: all)")
    mode = parser.add_mutually_exclusive_group()
    for flag, meaning in {
        "--list": "print the parts, with their groups and status",
        "--again": "also repeat parts that have passed",
        "--index": "only write the index",
        "--reproduce": "compare pages from seeds with the program's output (default: this commit's share)",
    }.items():
        mode.add_argument(flag, action="store_true", help=meaning)
    options = parser.parse_intermixed_args()
    if options.index and options.names:
        parser.error("--index takes no names")
    return options


def show(root: Path, parts: list[Part]) -> None:
    known = records.load(root)
    checkout = Checkout(root)
    for part in parts:
        print(f"{part.name:26} {','.join(part.groups):22} {records.status(part, known, checkout):21} {part.claim}")


def main() -> bool:
    options = arguments()
    root = Path(git(Path.cwd(), "rev-parse", "--show-toplevel"))
    parts = register.load(root)
    chosen = register.select(parts, options.names)
    if options.list:
        show(root, chosen)
        return True
    if options.index:
        index.update(root, parts, {})
        return True
    if options.reproduce:
        return reproduce.check(root, chosen if options.names else reproduce.turn(root, parts))
    runner = Runner(root, parts)
    due = [part for part in chosen if options.again or not runner.has_passed(part)]
    failed = runner.run_all(due)
    if not due:
        index.update(root, parts, {})
    print(f"{len(due) - len(failed)} passed, {len(chosen) - len(due)} had passed before, {len(failed)} failed", *failed)
    return not failed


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
