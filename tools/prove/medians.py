"""Turns the values of several runs into one figure: their median, and their range in brackets. It also sums the counts of several checks."""

import re
from collections.abc import Sequence
from statistics import median

from .records import Table

NUMBER = r"\d+(?:,\d{3})*(?:\.\d+)?"
# A number, perhaps with the range of one run's own rounds: `1583 (1579 to 1673)` or `10.8% (1.4% to 14.3%)`.
FIGURE = re.compile(rf"({NUMBER})(%?)(?: \((-?{NUMBER})%? to (-?{NUMBER})%?\))?")
# A whole number that stands alone, without a unit: the `5` of `5 runs of 20 s`, but not the `20`.
COUNT = re.compile(r"(?<!\S)\d+(?:,\d{3})*(?=:? [a-z])(?! (?:[mµn]?s|min|h|kB|times as)\b)")


def rounded(value: float) -> str:
    """Three significant digits, but at most two decimals."""
    short = float(f"{value:.2e}")
    if abs(short) >= 100 or value == int(value):
        return f"{short:,.0f}"
    return f"{short:.1f}" if abs(short) >= 10 else f"{short:.2f}"


def figure(values: Sequence[float]) -> str:
    """For example `1.14 (1.12 to 1.30)`. Values that round alike need no range, and a dash stands for no value."""
    if not values:
        return "-"
    lowest = rounded(min(values))
    highest = rounded(max(values))
    if lowest == highest:
        return lowest
    return f"{rounded(median(values))} ({lowest} to {highest})"


def merge_figures(figures: Sequence[re.Match[str]]) -> str:
    """The median of the runs' numbers, and a range that includes the ranges of all runs."""
    if len({match[0] for match in figures}) == 1:
        return figures[0][0]
    numbers = [float(match[1].replace(",", "")) for match in figures]
    ends = [float(end.replace(",", "")) for match in figures for end in match.group(3, 4) if end]
    unit = figures[0][2]
    lowest = rounded(min(numbers + ends))
    highest = rounded(max(numbers + ends))
    return f"{rounded(median(numbers))}{unit} ({lowest}{unit} to {highest}{unit})"


def merge_texts(texts: Sequence[str]) -> str:
    """One text for all runs. Texts that differ in more than their numbers, as `never` and `4.1 s` do, are all shown."""
    if len({FIGURE.sub("0", text) for text in texts}) != 1:
        return " / ".join(texts)
    places = zip(*map(FIGURE.finditer, texts), strict=True)
    return FIGURE.sub(lambda _: merge_figures(next(places)), texts[0])


def sum_texts(texts: Sequence[str]) -> str | None:
    """One text with the sums of the texts' counts, or None if the texts differ in anything else."""
    if len({COUNT.sub("0", text) for text in texts}) != 1:
        return None
    if len(texts) == 1:
        return texts[0]
    places = zip(*map(COUNT.findall, texts), strict=True)
    return COUNT.sub(lambda _: f"{sum(int(count.replace(',', '')) for count in next(places)):,}", texts[0])


def merge_tables(runs: Sequence[list[Table]]) -> list[Table]:
    """Merges the runs' tables cell by cell. If their shapes differ, as after a failure, each run keeps its own tables."""
    shapes = {tuple((len(table), len(table[0])) for table in tables) for tables in runs}
    if len(shapes) != 1:
        return [table for tables in runs for table in tables]
    merged = []
    for versions in zip(*runs, strict=True):
        table = []
        for rows in zip(*versions, strict=True):
            table.append([merge_texts(cells) for cells in zip(*rows, strict=True)])
        merged.append(table)
    return merged
