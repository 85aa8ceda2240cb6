"""The results, as committed JSON files: the last run of each check, and all runs of one program for each benchmark."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from . import checkout
from .register import Failure, Part

CHECKS = "docs/evidence/results.json"
BENCHMARKS = "docs/evidence/figures"

# Rows of cells. The first row is the header. Lines of plain text are stored as rows of one cell.
Table = list[list[str]]


@dataclass
class Run:
    """One run of a part's command."""

    commit: str
    date: str
    seconds: int
    # Empty if the command succeeded.
    failure: str
    # The result in words, for the index.
    result: str = ""
    # The content of the part's section in the manual.
    tables: list[Table] = field(default_factory=list)
    # The JSON that the command wrote to $DATA.
    data: dict[str, Any] = field(default_factory=dict)
    # Measured only for benchmarks.
    stolen_percent: float | None = None

    def __post_init__(self) -> None:
        types = {"commit": str, "date": str, "seconds": int, "failure": str, "result": str, "tables": list, "data": dict}
        for name, expected in types.items():
            if not isinstance(getattr(self, name), expected):
                raise TypeError(f"`{name}` is not of type {expected.__name__}")
        if not isinstance(self.stolen_percent, int | float | None):
            raise TypeError("`stolen_percent` is not a number")

    def to_json(self) -> dict[str, Any]:
        return {key: value for key, value in asdict(self).items() if value not in (None, [], {})}


# The runs of each part, oldest first. A part that has never run has an empty list.
Records = dict[str, list[Run]]


def without_repeats(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """A merge that keeps both sides could hide a failure behind a pass."""
    names = [name for name, _ in pairs]
    if repeated := [name for name in names if names.count(name) > 1]:
        raise ValueError(f"{repeated[0]} occurs twice")
    return dict(pairs)


def file_of(part: Part) -> str:
    return f"{BENCHMARKS}/{part.name}.json" if part.is_benchmark else CHECKS


def read(path: Path) -> Records:
    """A benchmark has no file until its first run. Any other lack of records is damage, and would erase results from the pages."""
    if not path.exists():
        if path.match(CHECKS):
            raise Failure(f"{path} is missing; restore it from git")
        return {}
    try:
        content = json.loads(path.read_text(), object_pairs_hook=without_repeats)
        if not content or not all(content.values()):
            raise ValueError("the recorded runs are missing")
        return {name: [Run(**fields) for fields in runs] for name, runs in content.items()}
    except (AttributeError, TypeError, ValueError) as error:
        raise Failure(f"{path}: {error}; restore it from git") from error


def load(root: Path, parts: list[Part]) -> Records:
    files = {file: read(root / file) for file in set(map(file_of, parts))}
    return {part.name: files[file_of(part)].get(part.name, []) for part in parts}


def add(root: Path, part: Part, run: Run) -> None:
    """A run replaces the part's earlier runs, except that a benchmark keeps those that measured the same program."""
    path = root / file_of(part)
    records = read(path)
    kept = []
    for earlier in records.get(part.name, []):
        if part.is_benchmark and checkout.are_equal(root, earlier.commit, run.commit, checkout.MEASURED_CODE):
            kept.append(earlier)
    records[part.name] = [*kept, run]

    content = {name: list(map(Run.to_json, records[name])) for name in sorted(records)}
    path.parent.mkdir(parents=True, exist_ok=True)
    draft = path.with_suffix(".new")
    draft.write_text(json.dumps(content, indent=1, ensure_ascii=False) + "\n")
    draft.replace(path)
