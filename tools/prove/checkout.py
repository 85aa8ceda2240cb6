"""Asks git which code a result belongs to."""

import subprocess
from pathlib import Path

from .register import Failure

# The manual and the results are not code. So a commit that only records results, or edits a page, has the same code as its parent.
CODE = [".", ":!docs", ":!*.md"]
# The code that can change a benchmark's figures: the programs and the scripts that measure them.
MEASURED_CODE = [*CODE, ":!tools", ":!.ci", ":!.github", ":!justfile", ":!*/tests/*"]


def git(root: Path, *arguments: str) -> str:
    # Without this option `git status` locks the index, and a commit at the same moment fails.
    command = ["git", "--no-optional-locks", *arguments]
    ran = subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)
    if ran.returncode:
        raise Failure(f"git {arguments[0]}: {ran.stderr.strip()}")
    return ran.stdout.removesuffix("\n")


def code_commit(root: Path) -> str:
    """The last commit that changed the code."""
    return git(root, "log", "-1", "--format=%h", "--abbrev=8", "--", *CODE)


def uncommitted_code(root: Path) -> list[str]:
    lines = git(root, "status", "--porcelain", "--untracked-files=all", "--", *CODE).splitlines()
    return [line[3:] for line in lines]


def are_equal(root: Path, first: str, second: str, paths: list[str]) -> bool:
    """Whether two commits have the same files at these paths. A commit that git does not know equals no other commit."""
    command = ["git", "diff", "--quiet", first, second, "--", *paths]
    return subprocess.run(command, cwd=root, capture_output=True, check=False).returncode == 0
