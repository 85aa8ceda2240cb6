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

This page lists what Synod claims, with the last result of each check and [benchmark](#benchmarks), and [the command](../../tools/prove/README.md) that repeats it.
**A result belongs to one commit**, and says nothing about later ones. The records of [the checks](results.json) and [the benchmarks](figures) name those commits, and
[the register](../../tools/prove/register.toml) has the scripts."""
CHECKS = """## Checks

A check has passed unless it is marked as failed or not run. The result of a command with several names is their sum.
The gate's short form of a long check, `NAME-gate`, is shown only until both have passed."""
BENCHMARKS = """## Benchmarks

`just prove benchmarks` runs these measurements on [one virtual machine](../figures.md). A benchmark has no goal, and fails only on an error, such as a lost write or a wrong answer.
A figure is the median of all runs and their rounds, with the range in brackets. [The records](figures) have each benchmark's full tables."""


def claim(part: Part) -> str:
    return f"{part.claim} Limit: {part.limit}" if part.limit else part.claim


def links(parts: list[Part]) -> list[str]:
    """Links to the pages that have the parts' tables."""
    pages = dict.fromkeys(page for part in parts for page in [*part.pages, part.section] if page.endswith(".md"))
    return [f"[{Path(page).name}]({os.path.relpath(page, Path(INDEX).parent)})" for page in pages]


def result(part: Part, runs: list[Run], computed: dict[str, str]) -> str:
    """The part's failure, if there is one, and its result in words."""
    words = computed.get(part.name) or merge_texts([run.result for run in runs if run.result])
    if part.rounded:
        words = re.sub(NUMBER, lambda number: rounded(float(number[0].replace(",", ""))), words)
    sentences = [words.removesuffix(".") + "."] if words else []
    if len(runs) > 1:
        sentences.append(f"({len(runs)} runs)")
    failures = [run.failure for run in runs if run.failure]
    if failures:
        share = f" in {len(failures)} of {len(runs)} runs" if len(runs) > 1 else ""
        sentences.insert(0, f"**Failed{share}:** {failures[-1]}.")
    return " ".join(sentences)


def names(parts: list[Part]) -> str:
    return ", ".join(f"`{part.name}`" for part in parts)


def result_lines(parts: list[Part], records: Records, computed: dict[str, str]) -> list[tuple[list[Part], str]]:
    """The results of parts that share a claim and a tier, each with its parts. Only checks that passed are summed, so no sum hides a failure."""
    ran = [part for part in parts if records[part.name]]
    results = {part.name: result(part, records[part.name], computed) for part in ran}
    summed = [part for part in ran if not part.is_benchmark and not records[part.name][-1].failure]
    total = sum_texts([results[part.name] for part in summed])

    lines = [([part], results[part.name]) for part in ran if total is None or part not in summed]
    if total is not None:
        lines.append((summed, total))
    if missing := [part for part in parts if part not in ran]:
        lines.append((missing, "**Not run yet.**"))
    return lines


def has_passed(parts: list[Part], records: Records) -> bool:
    return bool(parts) and all(records[part.name] and not records[part.name][-1].failure for part in parts)


def row(parts: list[Part], records: Records, computed: dict[str, str]) -> list[str]:
    """The claim that these parts share, their results, and their command. The gate's results come first."""
    gate = [part for part in parts if part.tier == "gate"]
    others = [part for part in parts if part.tier != "gate"]
    # The gate runs a sample of the long check, so its figures add nothing if both have passed.
    if has_passed(gate, records) and has_passed(others, records):
        gate = []
    lines = [*result_lines(gate, records, computed), *result_lines(others, records, computed)]
    results = lines[0][1] if len(lines) == 1 else "<br>".join(f"{names(owners)}: {words}" for owners, words in lines)
    command = " ".join(part.name for part in [*gate, *others])
    return [claim(parts[0]), " ".join([results, *links(parts)]).strip(), f"`just prove {command}`"]


def topic_table(parts: list[Part], records: Records, computed: dict[str, str]) -> str:
    """A row for each claim."""
    by_claim: dict[tuple[str, str], list[Part]] = {}
    for part in parts:
        by_claim.setdefault((part.claim, part.limit), []).append(part)

    header = ["measurement" if parts[0].is_benchmark else "claim", "result", "command"]
    return markup.table([header, *(row(group, records, computed) for group in by_claim.values())])


def topics(parts: list[Part], records: Records, computed: dict[str, str]) -> list[str]:
    blocks = []
    for topic in dict.fromkeys(part.topic for part in parts):
        own = [part for part in parts if part.topic == topic]
        blocks += [f"### {topic}", topic_table(own, records, computed)]
    return blocks


def tally(parts: list[Part], records: Records) -> str:
    runs = [records[part.name][-1] for part in parts if records[part.name]]
    failed = sum(1 for run in runs if run.failure)
    return f"Of {len(parts)} checks, {len(runs) - failed} passed when they last ran, {failed} failed, and {len(parts) - len(runs)} have not run yet."


def render(parts: list[Part], records: Records, computed: dict[str, str]) -> str:
    """`computed` has the words for those parts whose result is computed from their data."""
    gate = tally([part for part in parts if part.tier == "gate"], records)
    long = tally([part for part in parts if part.tier == "long"], records)
    tallies = f"- A release must pass the gate, `just prove`. {gate}\n- `just prove long` runs the long checks. {long}"
    checks = topics([part for part in parts if not part.is_benchmark], records, computed)
    benchmarks = topics([part for part in parts if part.is_benchmark], records, computed)
    return "\n\n".join([HEAD, CHECKS, tallies, *checks, BENCHMARKS, *benchmarks]) + "\n"
