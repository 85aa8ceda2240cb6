"""Checks that pages which depend only on a seed are what the program writes today. It changes no page."""

import difflib
import tempfile
from pathlib import Path

from . import shell
from .needs import Provider
from .register import Failure, Part


def differences(provider: Provider, part: Part) -> list[str]:
    if not part.pages:
        raise Failure(f"{part.name} has no pages to compare")
    log = provider.logs / f"{part.name}.log"
    log.write_text("")
    lines: list[str] = []
    with tempfile.TemporaryDirectory() as directory:
        for page in part.pages:
            Path(directory, page).parent.mkdir(parents=True, exist_ok=True)
        try:
            shell.run(part.command, Path(directory), provider.provide(part, log), log, part.minutes)
        except Failure as failure:
            raise Failure(f"{part.name}: {failure}\n{log.read_text(errors='replace')}") from failure
        for page in part.pages:
            old, new = (Path(top, page).read_text().splitlines() for top in (provider.root, directory))
            lines += difflib.unified_diff(old, new, page, "regenerated", lineterm="", n=0)
    return lines


def check(root: Path, parts: list[Part]) -> bool:
    provider = Provider(root)
    stale = []
    for part in parts:
        lines = differences(provider, part)
        print(*lines, f"{part.name}: {'DIFFERS' if lines else 'reproduces'}", sep="\n", flush=True)
        if lines:
            stale.append(part.name)
    if stale:
        print(f"run `just prove --again {' '.join(stale)}`, and commit the pages")
    return not stale
