"""Measures how much CPU time the host of a virtual machine has kept from it. A benchmark's latencies rise with that share."""

from dataclasses import dataclass
from pathlib import Path

STAT = Path("/proc/stat")


@dataclass(frozen=True)
class Ticks:
    """CPU time of all cores since the boot."""

    total: int
    stolen: int

    def stolen_percent_since(self, earlier: Ticks) -> float | None:
        total = self.total - earlier.total
        return round(100 * (self.stolen - earlier.stolen) / total, 1) if total > 0 else None


def ticks(stat: Path = STAT) -> Ticks:
    if not stat.exists():
        return Ticks(0, 0)
    # The eighth column is steal time. Those after it repeat parts of the first two.
    columns = [int(column) for column in stat.read_text().split()[1:9]]
    return Ticks(sum(columns), columns[7])
