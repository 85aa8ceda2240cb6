"""Writes the index of the evidence from the register and the records."""

import fcntl
import os
import re
from collections import Counter
from pathlib import Path

from . import headlines, records
from .checkout import Checkout
from .records import Record, Records
from .register import Part

INDEX = "docs/evidence/README.md"
HEAD = """# Evidence

`just prove` runs these checks and writes this page; `just prove NAME` runs one part or one group. [The guide](../../prove/README.md) says what
they need. `$SYNOD` is the release build, and [the register](../../prove/register.toml) defines the other variables.
Where a part has not passed on this code, its pages may show the figures of an earlier program.
A benchmark's steal time, where recorded, is the share of CPU time that the host kept from the virtual machine.
"""


def row(part: Part, record: Record | None, status: str) -> str:
    claim = [part.claim, *(f"Goal for {goal}." for goal in part.goals)]
    if part.limit:
        claim.append(f"Limit: {part.limit}")
    pages = [os.path.relpath(page, Path(INDEX).parent) for page in part.outputs if not page.endswith(".svg")]
    claim += [f"[{Path(page).name}]({page})" for page in pages]
    result = [f"**{status}**"]
    commit = ""
    if record:
        result += filter(None, [record.failure, record.misses and f"**{record.misses}**", record.result])
        commit = f"{record.commit}, {record.seconds // 60}:{record.seconds % 60:02}"
        if record.stolen_percent is not None:
            commit += f", {record.stolen_percent:g}% steal time"
    command = "<br>".join(f"`{line.strip()}`" for line in re.sub(r"\\\n *", "", part.command).splitlines())
    cells = [f"`{part.name}`", " ".join(claim), ": ".join(result), commit, command]
    return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"


def render(parts: list[Part], known: Records, checkout: Checkout) -> str:
    statuses = {part.name: records.status(part, known, checkout) for part in parts}
    counts = ", ".join(f"{count} {status}" for status, count in sorted(Counter(statuses.values()).items()))
    lines = [HEAD, f"The {len(parts)} parts at commit {checkout.commit}: **{counts}**."]
    if missing := [f"`{part.name}`" for part in parts if part.name in known and known[part.name].misses]:
        lines.append(f"These miss a speed goal, within a stated limit: {', '.join(missing)}.")
    for group in dict.fromkeys(part.groups[0] for part in parts):
        lines += ["", f"## {group}", "", "| part | claim | result | commit, min:s | command |", "|---|---|---|---|---|"]
        lines += [row(part, known.get(part.name), statuses[part.name]) for part in parts if part.groups[0] == group]
    return "\n".join(lines) + "\n"


def update(root: Path, parts: list[Part], new: Records) -> None:
    """Adds the new records, and writes the index and the README's figures."""
    checkout = Checkout(root)
    with (root / INDEX).open("a") as page:
        # Several runs may work on different parts.
        fcntl.flock(page, fcntl.LOCK_EX)
        known = records.load(root) | new
        for part in parts:
            record = known.get(part.name)
            # Uncommitted code may have been committed since.
            if record and record.commit.endswith("-dirty") and record.fingerprint == checkout.fingerprint(part):
                record.commit = checkout.commit
        records.save(root, {part.name: known[part.name] for part in parts if part.name in known})
        page.truncate(0)
        page.write(render(parts, known, checkout))
        headlines.update(root)
