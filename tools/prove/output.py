"""Takes a part's result and its tables from the output of its command."""

import re

from .records import Table
from .register import Failure, Finding, Part

DELIMITER_ROW = re.compile(r"\| ?:?---")


def matches(finding: Finding, output: str) -> list[tuple[str, ...]]:
    return [match.groups("") for match in re.finditer(finding.pattern, output, re.MULTILINE)]


def sentences(finding: Finding, output: str) -> list[str]:
    found = matches(finding, output)
    total = sum(int(captures[0]) for captures in found) if "{total}" in finding.says else 0
    said = []
    for captures in found:
        words = [f"{int(capture):,}" if capture.isdecimal() else capture for capture in captures]
        said.append(finding.says.format(*words, total=f"{total:,}"))
    return said


def result(part: Part, output: str) -> str:
    """The result in words. A sentence that several matches give appears once."""
    said = [sentence for finding in part.result for sentence in sentences(finding, output)]
    return "; ".join(dict.fromkeys(said))


def check(finding: Finding, output: str) -> None:
    """A pattern that no longer matches fails too. Otherwise a change of the output would switch its bounds off."""
    found = matches(finding, output)
    if not found and not finding.optional:
        raise Failure(f"the output has no line that matches `{finding.pattern}`")
    for captures in found:
        if finding.at_least is not None and count(captures[0]) < finding.at_least:
            raise Failure(f"expected at least {finding.at_least}, found {captures[0]}")
        if finding.at_most is not None and count(captures[0]) > finding.at_most:
            raise Failure(f"expected at most {finding.at_most}, found {captures[0]}")


def count(text: str) -> int:
    try:
        return int(text.replace(",", ""))
    except ValueError:
        raise Failure(f"expected a count, found {text}") from None


def tables(part: Part, output: str) -> list[Table]:
    """The lines for the part's section, split into cells."""
    found: list[Table] = []
    for line in output.splitlines():
        if not re.search(part.section_lines, line):
            continue
        if DELIMITER_ROW.match(line):
            # The row above is a header. If rows precede it, they belong to an earlier table.
            if found and len(found[-1]) > 1:
                header = found[-1].pop()
                found.append([header])
            continue
        row = [cell.strip() for cell in line.split("|")[1:-1]] if line.startswith("|") else [line]
        if not found or len(row) != len(found[-1][0]):
            found.append([])
        found[-1].append(row)
    return found
