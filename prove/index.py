"""The index of the evidence. It depends only on the register and the records, so no later commit changes it."""

import os
import re
from pathlib import Path

from . import markup
from .medians import NUMBER, merge_texts, rounded
from .records import Records, Run
from .register import Part

INDEX = "docs/evidence/README.md"
HEAD = """# Evidence

This page lists what Synod claims, and what happened when each claim was last tested. It has three sections: [the gate](#the-gate),
[the long checks](#long-checks) and [the benchmarks](#benchmarks).

**Each result belongs to the commit beside it**, and says nothing about later commits. To test the commit that you have, run the row's command;
the time beside the command is how long it took on two cores, without builds. Simulations yield the CPU to the other checks of a run,
so a simulation's time includes waiting for those checks. `just prove` writes this page.
[Its guide](../../prove/README.md) says what the commands need, and [the register](../../prove/register.toml) has their scripts."""
INTRODUCTIONS = {
    "gate": "## The gate\n\n`just prove` runs these checks, which a release must pass. A name that ends in `-gate` is a shorter run of a long check.",
    "long": "## Long checks\n\n`just prove long` runs these checks, which take too long for every release.",
    "benchmarks": """## Benchmarks

`just prove benchmarks` runs these measurements. They report figures, and have no goals to meet. A benchmark fails only on an error, such as a lost write
or watch event. A figure is the median of all runs of one program, with the lowest and the highest value in brackets.
A figure without brackets is from one run, or was the same in all runs. If a row names several commits, its runs all measured one program:
those commits differ only in documentation, tests or tooling.
[Figures](../figures.md) describes the machine. Steal time is the share of CPU time that the host kept from that virtual machine.""",
}


def commits(runs: list[Run]) -> str:
    return ", ".join(dict.fromkeys(f"`{run.commit}`" for run in runs))


def claim(part: Part) -> str:
    sentences = [part.claim]
    if part.limit:
        sentences.append(f"Limit: {part.limit}")
    for page in [*part.pages, part.section]:
        if page.endswith(".md"):
            sentences.append(f"[{Path(page).name}]({os.path.relpath(page, Path(INDEX).parent)})")
    return " ".join(sentences)


def outcome(part: Part, runs: list[Run], result: str) -> str:
    failures = [run.failure for run in runs if run.failure]
    sentences = []
    if failures:
        share = f" in {len(failures)} of {len(runs)} runs" if len(runs) > 1 else ""
        sentences.append(f"**Failed{share}:** {failures[-1]}.")
    elif not part.is_benchmark:
        sentences.append("**Passed.**")
    if result:
        sentences.append(result.removesuffix(".") + ".")
    stolen = [run.stolen_percent for run in runs if run.stolen_percent]
    if stolen:
        sentences.append(f"Steal time, where recorded: up to {max(stolen):g}%.")
    return " ".join(sentences)


def row(part: Part, runs: list[Run], results: dict[str, str]) -> list[str]:
    command = f"`just prove {part.name}`"
    if not runs:
        return [claim(part), "Not run yet.", "", command]
    result = results.get(part.name) or merge_texts([run.result for run in runs if run.result])
    if part.rounded:
        result = re.sub(NUMBER, lambda number: rounded(float(number[0].replace(",", ""))), result)
    last = runs[-1]
    duration = f"{last.seconds} s" if last.seconds < 120 else f"{round(last.seconds / 60)} min"
    return [claim(part), outcome(part, runs, result), f"{commits(runs)} ({last.date})", f"{command} ({duration})"]


def tally(parts: list[Part], records: Records) -> str:
    """Counts the checks. It names a commit only if all results belong to that commit."""
    runs = [records[part.name][-1] for part in parts if records[part.name]]
    failed = sum(1 for run in runs if run.failure)
    counts = f"Of {len(parts)} checks, {len(runs) - failed} passed when they last ran, {failed} failed, and {len(parts) - len(runs)} have not run yet."
    different = len({run.commit for run in runs})
    if different == 1:
        return f"{counts} All results belong to commit {commits(runs)}."
    if different > 1:
        return f"{counts} The results belong to {different} different commits."
    return counts


def render(parts: list[Part], records: Records, results: dict[str, str]) -> str:
    """`results` has the words for those parts whose result is computed from their data."""
    blocks = [HEAD]
    for tier, introduction in INTRODUCTIONS.items():
        own = [part for part in parts if part.tier == tier]
        blocks.append(introduction)
        if tier != "benchmarks":
            blocks.append(tally(own, records))
        header = ["what is measured" if tier == "benchmarks" else "claim", "result", "commit (date of the last run)", "command"]
        for topic in dict.fromkeys(part.topic for part in own):
            rows = [row(part, records[part.name], results) for part in own if part.topic == topic]
            blocks += [f"### {topic}", markup.table([header, *rows])]
    return "\n\n".join(blocks) + "\n"
