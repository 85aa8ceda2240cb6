"""The last result of each part. The file is committed, so that any checkout can resume and write the index."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from .checkout import Checkout
from .register import Failure, Part

RECORDS = "docs/evidence/results.json"


@dataclass
class Record:
    """One run of a part; `failure` is empty if it passed."""

    commit: str
    fingerprint: str
    result: str = ""
    failure: str = ""
    seconds: int = 0
    misses: str = ""
    # Measured only for benchmarks.
    stolen_percent: float | None = None


Records = dict[str, Record]


def without_repeats(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """A merge that keeps both sides could hide a failure behind a pass."""
    names = [name for name, _ in pairs]
    if repeated := [name for name in names if names.count(name) > 1]:
        raise ValueError(f"{repeated[0]} occurs twice")
    return dict(pairs)


def load(root: Path) -> Records:
    try:
        tables = json.loads((root / RECORDS).read_text(), object_pairs_hook=without_repeats)
        if incomplete := [name for name, fields in tables.items() if "failure" not in fields]:
            raise ValueError(f"{incomplete[0]} does not say whether it failed")
        return {name: Record(**fields) for name, fields in tables.items()}
    except FileNotFoundError:
        return {}
    except (AttributeError, TypeError, ValueError) as error:
        raise Failure(f"{RECORDS}: {error}; restore it from git") from error


def save(root: Path, records: Records) -> None:
    draft = root / f"{RECORDS}.new"
    tables = {name: {key: value for key, value in asdict(records[name]).items() if value is not None} for name in records}
    draft.write_text(json.dumps(tables, indent=1) + "\n")
    draft.replace(root / RECORDS)


def status(part: Part, records: Records, checkout: Checkout) -> str:
    record = records.get(part.name)
    if record is None:
        return "not run"
    if not record.failure and not all((checkout.root / page).exists() for page in part.outputs):
        return "lacks a page"
    outcome = "failed" if record.failure else "passed"
    return outcome if record.fingerprint == checkout.fingerprint(part) else f"{outcome} on older code"
