"""Renders the records: the index, the charts, and the text between the markers in the README and the manual."""

import fcntl
import os
import re
from pathlib import Path

from . import index, markup, records
from .figures import Figures
from .medians import merge_tables
from .records import Run
from .register import Failure, Part

# These pages have markers too, beside those that the register names as a `section`.
PAGES = ("README.md", "docs/figures.md", "docs/evidence/loads.md")
MARKED = re.compile(r"(<!-- generated: (\S+) -->).*?(<!-- end of \2 -->)", re.DOTALL)


def section(part: Part, runs: list[Run]) -> str:
    """The tables of a part. The records name their commit."""
    with_tables = [run for run in runs if run.tables]
    tables = merge_tables([run.tables for run in with_tables])
    blocks = [markup.table(table) for table in tables]
    if not with_tables:
        blocks.append("No result is recorded.")
    elif len(with_tables) > 1:
        blocks.append(f"The median and range of {len(with_tables)} runs.")
    if any(run.failure for run in runs):
        blocks.append("**A run has failed.**")
    return "\n\n".join(blocks)


def fill(page: Path, texts: dict[str, str]) -> str:
    def replacement(match: re.Match[str]) -> str:
        begin, name, end = match.groups()
        if name not in texts:
            raise Failure(f"{page}: no figure or part with a section is named {name}")
        return f"{begin}{texts[name]}{end}"

    return MARKED.sub(replacement, page.read_text())


def render(root: Path, parts: list[Part]) -> dict[str, str]:
    """The content of each generated file, by its path."""
    known = records.load(root, parts)
    figures = Figures(known)
    blocks = {name: markup.table(table) for name, table in figures.tables().items()}
    blocks |= {part.name: section(part, known[part.name]) for part in parts if part.section}
    texts = figures.phrases() | {name: f"\n\n{block}\n\n" for name, block in blocks.items()}

    files = figures.charts()
    files[index.INDEX] = index.render(parts, known, figures.results())
    for page in {*PAGES, *(part.section for part in parts if part.section)}:
        files[page] = fill(root / page, texts)
    return files


def update(root: Path, parts: list[Part], finished: tuple[Part, Run] | None = None) -> None:
    """Records the finished run, if there is one, and writes the files that have changed."""
    # Simulations finish in other threads, and other runners may work on other parts.
    lock = os.open(root, os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if finished:
            records.add(root, *finished)
        for name, text in render(root, parts).items():
            path = root / name
            if not path.exists() or path.read_text() != text:
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(text)
    finally:
        os.close(lock)
