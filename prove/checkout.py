"""Identifies the code that a part runs on, so that a result is reused only for the same code."""

import hashlib
import subprocess
from pathlib import Path

from . import scope
from .register import REGISTER, Failure, Part


def git(root: Path, *arguments: str) -> str:
    ran = subprocess.run(["git", *arguments], cwd=root, capture_output=True, text=True, check=False)
    if ran.returncode:
        raise Failure(f"git {arguments[0]}: {ran.stderr.strip()}")
    return ran.stdout.removesuffix("\n")


def is_code(path: str) -> bool:
    return bool(path) and not path.startswith("docs/") and not path.endswith(".md")


class Checkout:
    """The working tree at one moment."""

    def __init__(self, root: Path) -> None:
        def paths(*arguments: str) -> set[str]:
            return set(filter(is_code, git(root, *arguments, "-z").split("\0")))

        self.root = root
        new = paths("ls-files", "--others", "--exclude-standard")
        self.is_clean = not new and not paths("diff", "--name-only", "HEAD")
        self.commit = git(root, "rev-parse", "--short=8", "HEAD") + ("" if self.is_clean else "-dirty")
        files = sorted(path for path in paths("ls-files") | new if (root / path).is_file() and path != REGISTER)
        self.hashes = {path: hashlib.sha256((root / path).read_bytes()).hexdigest() for path in files}

    def fingerprint(self, part: Part) -> str:
        """A hash of the part's definition and of its code."""
        files = [(path, self.hashes[path]) for path in scope.files_of(self.root, part, list(self.hashes))]
        definition = (part.command, part.needs, part.result, part.goals, part.outputs, part.section_lines)
        return hashlib.sha256(repr((definition, files)).encode()).hexdigest()[:16]
