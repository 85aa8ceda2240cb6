"""The index of the evidence. It depends only on the register and the records, so no later commit changes it."""

import os
import re
from pathlib import Path

from . import markup
from .medians import NUMBER, merge_texts, rounded, sum_texts
from .records import Records, Run
from .register import Part

INDEX = "docs/evidence/README.md"
HEAD = """# Evidence

This page lists what Synod claims, and the last result of each check and [benchmark](#benchmarks). **A result belongs to the commit beside it**, and says
nothing about later commits. To test the commit that you have, run [`just prove NAME`](../../tools/prove/README.md) with the name beside the result.
[The register](../../tools/prove/register.toml) has the scripts, and [the records](results.json) have each check's result and duration."""
CHECKS = """## Checks

A check has passed unless it is marked as failed or not run. A result with several names is their sum.
Where the gate has a short form of a long check, only the long check's figures are shown."""
BENCHMARKS = """## Benchmarks

`just prove benchmarks` runs these measurements on [one virtual machine](../figures.md). A benchmark has no goal, and fails only on an error, such as a lost write.
A result is from one run, unless it gives a number of runs. A figure is the median of all runs and their rounds, with the range in brackets.
Several commits in one result have the same program. Where only a name is shown, the linked page has the result.
*Steal* is the highest recorded share of CPU time that the host kept from the machine."""


def commits(runs: list[Run]) -> str:
    return ", ".join(dict.fromkeys(f"`{run.commit}`" for run in runs))


def claim(parts: list[Part]) -> str:
    """The claim and the limit that these parts share, and links to their pages."""
    sentences = [parts[0].claim]
    if parts[0].limit:
        sentences.append(f"Limit: {parts[0].limit}")
    for page in dict.fromkeys(page for part in parts for page in [*part.pages, part.section]):
        if page.endswith(".md"):
            sentences.append(f"[{Path(page).name}]({os.path.relpath(page, Path(INDEX).parent)})")
    return " ".join(sentences)


def result(part: Part, runs: list[Run], computed: dict[str, str]) -> str:
    """The part's failure, if there is one, and its result in words."""
    words = computed.get(part.name) or merge_texts([run.result for run in runs if run.result])
    if part.rounded:
        words = re.sub(NUMBER, lambda number: rounded(float(number[0].replace(",", ""))), words)
    if part.section_has_result:
        words = ""
    sentences = [words.removesuffix(".") + "."] if words else []
    failures = [run.failure for run in runs if run.failure]
    if failures:
        share = f" in {len(failures)} of {len(runs)} runs" if len(runs) > 1 else ""
        sentences.insert(0, f"**Failed{share}:** {failures[-1]}.")
    return " ".join(sentences)


def names(parts: list[Part]) -> str:
    return ", ".join(f"`{part.name}`" for part in parts)


def source(parts: list[Part], records: Records) -> str:
    """The names of parts that ran on the same commits, with those commits."""
    runs = [run for part in parts for run in records[part.name]]
    details = [commits(runs)]
    if len(runs) > len(parts):
        details.append(f"{len(runs)} runs")
    if stolen := [run.stolen_percent for run in runs if run.stolen_percent]:
        details.append(f"steal {max(stolen):g}%")
    return f"{names(parts)} ({', '.join(details)})"


def sources(parts: list[Part], records: Records) -> str:
    by_commit: dict[str, list[Part]] = {}
    for part in parts:
        by_commit.setdefault(commits(records[part.name]), []).append(part)
    return "; ".join(source(group, records) for group in by_commit.values())


def cell(parts: list[Part], records: Records, computed: dict[str, str]) -> str:
    """The results of parts that share a claim and a tier. Only checks that passed are summed, so no sum hides a failure."""
    ran = [part for part in parts if records[part.name]]
    results = {part.name: result(part, records[part.name], computed) for part in ran}
    summed = [part for part in ran if not part.is_benchmark and not records[part.name][-1].failure]
    total = sum_texts([results[part.name] for part in summed])
    if total is None:
        summed = []

    lines = [f"{results[part.name]} {source([part], records)}".lstrip() for part in ran if part not in summed]
    if summed:
        lines.append(f"{total} {sources(summed, records)}")
    if missing := [part for part in parts if part not in ran]:
        lines.append(f"**Not run yet:** {names(missing)}")
    return "<br>".join(lines)


def has_passed(parts: list[Part], records: Records) -> bool:
    return bool(parts) and all(records[part.name] and not records[part.name][-1].failure for part in parts)


def claim_result(parts: list[Part], records: Records, computed: dict[str, str]) -> str:
    """The results of the parts that share a claim: those of the gate, and then the others."""
    gate = [part for part in parts if part.tier == "gate"]
    others = [part for part in parts if part.tier != "gate"]
    # The gate runs a sample of the long check, so its figures add nothing if both have passed.
    if has_passed(gate, records) and has_passed(others, records):
        return f"{cell(others, records, computed)}; {sources(gate, records)}"
    return "<br>".join(cell(group, records, computed) for group in (gate, others) if group)


def topic_table(parts: list[Part], records: Records, computed: dict[str, str]) -> str:
    """A row for each claim."""
    by_claim: dict[tuple[str, str], list[Part]] = {}
    for part in parts:
        by_claim.setdefault((part.claim, part.limit), []).append(part)

    rows = [["measurement" if parts[0].is_benchmark else "claim", "result"]]
    for group in by_claim.values():
        rows.append([claim(group), claim_result(group, records, computed)])
    return markup.table(rows)


def topics(parts: list[Part], records: Records, computed: dict[str, str]) -> list[str]:
    blocks = []
    for topic in dict.fromkeys(part.topic for part in parts):
        own = [part for part in parts if part.topic == topic]
        blocks += [f"### {topic}", topic_table(own, records, computed)]
    return blocks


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


def render(parts: list[Part], records: Records, computed: dict[str, str]) -> str:
    """`computed` has the words for those parts whose result is computed from their data."""
    gate = tally([part for part in parts if part.tier == "gate"], records)
    long = tally([part for part in parts if part.tier == "long"], records)
    tallies = f"- A release must pass the gate, `just prove`. {gate}\n- `just prove long` runs the long checks. {long}"
    checks = topics([part for part in parts if not part.is_benchmark], records, computed)
    benchmarks = topics([part for part in parts if part.is_benchmark], records, computed)
    return "\n\n".join([HEAD, CHECKS, tallies, *checks, BENCHMARKS, *benchmarks]) + "\n"
