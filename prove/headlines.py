"""Writes the README's figures. They are copied from the generated tables and the records, so all pages round alike."""

import re
import sys
from pathlib import Path

from . import records
from .register import Failure

README = "README.md"
# A test of xtask compares this page's tables with their data in the evidence.
FIGURES = "docs/figures.md"
FAILOVER = "docs/evidence/failover.md"
NUMBER = re.compile(r"\d[\d,.]*")


class Table:
    """The generated table after a marker of a page."""

    def __init__(self, page: Path, marker: str) -> None:
        self.name = f"the table `{marker}` of {page.name}"
        section = page.read_text().partition(f"<!-- {marker}")[2].partition("<!-- end")[0]
        lines = [line for line in section.splitlines() if line.startswith("|")]
        self.rows = [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines]

    def figure(self, column: str, *labels: str) -> str:
        """The cell of this column in the row that begins with the labels."""
        for row in self.rows:
            cell = dict(zip(self.rows[0], row, strict=False)).get(column, "")
            if tuple(row[: len(labels)]) == labels and NUMBER.search(cell):
                return cell
        raise Failure(f"{self.name} has no figure in row `{' | '.join(labels)}`, column `{column}`")


def comparison(root: Path) -> str:
    kube = Table(root / FIGURES, "kube")
    peak = Table(root / FIGURES, "peak")
    failover = Table(root / FAILOVER, "failover table")

    def wait(fault: str, store: str) -> str:
        return f"{failover.figure('median', fault, store)} (worst {failover.figure('worst', fault, store)})"

    def column(store: str) -> dict[str, str]:
        return {
            "the load of Kubernetes with 5,000 nodes: p99 of writes, ms": kube.figure(store, "p99 latency, ms"),
            "the same: CPU time per write, us": kube.figure(store, "CPU time per write, us"),
            "small puts per second, from h2load": peak.figure(store, "puts from h2load"),
            "a client's longest wait when the leader is killed": wait("is killed", store),
            "the same when it is paused": wait("is paused", store),
        }

    etcd = column("etcd")
    rows = "".join(f"| {title} | {synod} | {etcd[title]} |\n" for title, synod in column("Synod").items())
    return f"\n\n| median (range) | Synod | etcd |\n|---|---:|---:|\n{rows}\n"


def memory(root: Path) -> str:
    """The highest figure of any run, before or after a restart."""
    sizes = Table(root / FIGURES, "sizes")
    cells = " ".join(sizes.figure("30 GB", row) for row in ("anonymous memory, MiB", "memory after a restart, MiB"))
    highest = max(NUMBER.findall(cells), key=lambda number: float(number.replace(",", "")))
    return f"{highest} MiB"


def build_times(root: Path) -> str:
    """Minutes, rounded up. A run that missed its goal counts too."""
    record = records.load(root).get("build-times")
    found = re.search(r"release build: (\d+) s; tests: (\d+) s", record.result) if record else None
    if not found:
        return "both commands first compile for many minutes"
    build, tests = ((int(seconds) + 59) // 60 for seconds in found.groups())
    return f"the first command builds for {build} minutes, and the second takes {tests}"


SECTIONS = {"comparison": comparison, "memory": memory, "build-times": build_times}


def markers(name: str) -> tuple[str, str]:
    return f"<!-- generated: {name} -->", f"<!-- end of {name} -->"


def render(root: Path) -> str:
    """The README with the current figures between the markers that it has."""
    page = (root / README).read_text()
    for name, section in SECTIONS.items():
        begin, end = markers(name)
        head, _, rest = page.partition(begin)
        _, found, tail = rest.partition(end)
        if found:
            page = head + begin + section(root) + end + tail
    return page


def update(root: Path) -> None:
    """A failed part may leave incomplete evidence. That fails the README's unit test, and does not stop a run."""
    if not (root / README).exists():
        return
    try:
        page = render(root)
    except (Failure, OSError) as error:
        print(f"prove: the figures of {README} are not updated: {error}", file=sys.stderr)
        return
    if page != (root / README).read_text():
        (root / README).write_text(page)
