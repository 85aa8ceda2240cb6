"""Arranges a part's recorded tables for its section, so that a page says nothing twice."""

from .records import Table
from .register import Part


def joined(tables: list[Table]) -> Table:
    """Puts the last columns of tables side by side, each under its table's first title. The other cells identify a row."""
    values: dict[tuple[str, ...], list[str]] = {}
    for column, (_header, *rows) in enumerate(tables):
        for *key, value in rows:
            values.setdefault(tuple(key), [""] * len(tables))[column] = value
    header = ["", *tables[0][0][1:-1], *(f"{table[0][0]}: {table[0][-1]}" for table in tables)]
    return [header, *([*key, *cells] for key, cells in values.items())]


def arrange(part: Part, tables: list[Table]) -> list[Table]:
    # A failed run may have printed tables of other shapes, which stay apart.
    if part.section_joined and len({tuple(table[0][1:]) for table in tables}) == 1 and len(tables[0][0]) > 1:
        return [joined(tables)]
    return tables
