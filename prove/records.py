"""The last result of each part. The file is committed, so that any checkout can resume and write the index."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path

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


Records = dict[str, Record]


def load(root: Path) -> Records:
    try:
        return {name: Record(**fields) for name, fields in json.loads((root / RECORDS).read_text()).items()}
    except FileNotFoundError:
        return {}
    except (AttributeError, TypeError, ValueError) as error:
        raise Failure(f"{RECORDS}: {error}; restore it from git") from error


def save(root: Path, records: Records) -> None:
    draft = root / f"{RECORDS}.new"
    draft.write_text(json.dumps({name: asdict(record) for name, record in records.items()}, indent=1) + "\n")
    draft.replace(root / RECORDS)


def status(part: Part, records: Records, checkout: Checkout) -> str:
    record = records.get(part.name)
    if record is None:
        return "not run"
    outcome = "failed" if record.failure else "passed"
    return outcome if record.fingerprint == checkout.fingerprint(part) else f"{outcome} on older code"
