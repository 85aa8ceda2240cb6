"""Takes a part's result, the figures of its goals and its section of a page from the command's output."""

import math
import re
from itertools import groupby

from .register import Failure, Goal, Part


def result(part: Part, output: str) -> str:
    return "; ".join(" ".join(match.split()) for match in re.findall(part.result, output, re.MULTILINE))


def check(goal: Goal, output: str) -> list[str]:
    """Returns the misses that the goal tolerates, and fails at any other."""
    misses = []
    figures = re.findall(goal.pattern, output, re.MULTILINE)
    if not figures:
        raise Failure(f"the output has no figure for the goal ({goal})")
    for figure in figures:
        try:
            value = float(figure.replace(",", ""))
        except ValueError:
            raise Failure(f"{figure} is no number ({goal})") from None
        lowest = -math.inf if goal.at_least is None else goal.at_least
        highest = math.inf if goal.at_most is None else goal.at_most
        if lowest <= value <= highest:
            continue
        miss = f"{figure} misses the goal ({goal})"
        if goal.tolerated is None or not min(lowest, goal.tolerated) <= value <= max(highest, goal.tolerated):
            raise Failure(miss)
        misses.append(f"{miss}, within the limit of {goal.tolerated:g}")
    return misses


def markers(part: Part) -> tuple[str, str]:
    return f"<!-- just prove {part.name} -->", f"<!-- end of {part.name} -->"


def with_section(part: Part, page: str, output: str) -> str:
    """The page with the selected lines between the part's markers: rows as a table, and other lines verbatim."""
    begin, end = markers(part)
    head, _, rest = page.partition(begin)
    _, found, tail = rest.partition(end)
    if not found:
        raise Failure(f"{part.section} lacks the markers of {part.name}")
    lines = [line for line in output.splitlines() if re.search(part.section_lines, line)]
    if not lines:
        raise Failure(f"the output has no lines for {part.section}")
    runs = groupby(lines, lambda line: line.startswith("|"))
    blocks = ["\n".join(run if is_table else ["```text", *run, "```"]) for is_table, run in runs]
    # A row above a delimiter row is the header of a further table.
    blocks = [re.sub(r"\n(?=\|.*\n\| ?:?---)", "\n\n", block) for block in blocks]
    return head + "\n\n".join([begin, *blocks, end]) + tail
