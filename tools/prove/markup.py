"""Formats tables as Markdown, and bar charts as SVG."""

from .medians import rounded
from .records import Table

CHART = """<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 780 {height}" role="img">
<title>{title}</title>
<style>text{{font:12px system-ui,sans-serif;fill:#1c2430}}.paper{{fill:#fff}}.Synod{{fill:#2563eb}}.etcd{{fill:#7d8a9c}}
@media(prefers-color-scheme:dark){{text{{fill:#e8edf3}}.paper{{fill:#19202a}}.Synod{{fill:#74a7ff}}}}</style>
<rect class="paper" width="780" height="{height}" rx="8"/>
<text x="16" y="26" style="font-size:15px;font-weight:600">{title}</text>
{shapes}
</svg>
"""
BARS_LEFT = 240
BAR_LENGTH_MAX = 440


def table(rows: Table) -> str:
    """Columns of numbers are aligned to the right. Rows of one cell are lines of plain text."""
    if len(rows[0]) == 1:
        return "\n".join(["```text", *(row[0] for row in rows), "```"])
    delimiter = "|"
    for _title, *cells in zip(*rows, strict=True):
        is_numeric = any(cells) and all(cell[0] in "0123456789-" and "`" not in cell for cell in cells if cell)
        delimiter += "---:|" if is_numeric else "---|"
    lines = ["| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in rows]
    return "\n".join([lines[0], delimiter, *lines[1:]])


def bar_chart(title: str, groups: dict[str, dict[str, float]]) -> str:
    """Each group has a label, and a value for each store. Groups differ in their units, so each has its own scale."""
    shapes = []
    top = 50
    for label, values in groups.items():
        shapes.append(f'<text x="{BARS_LEFT - 8}" y="{top + 23}" text-anchor="end">{label}</text>')
        for store, value in values.items():
            length = round(BAR_LENGTH_MAX * value / (max(values.values()) or 1), 1)
            shapes.append(f'<rect class="{store}" x="{BARS_LEFT}" y="{top}" width="{length}" height="18"/>')
            shapes.append(f'<text x="{BARS_LEFT + length + 6:.1f}" y="{top + 13}">{store} {rounded(value)}</text>')
            top += 20
        top += 10
    return CHART.format(title=f"{title}; shorter is better", height=top + 6, shapes="\n".join(shapes))
