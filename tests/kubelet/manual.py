"""The `sh` blocks of a page of the manual, by their heading."""

import re
import textwrap
from pathlib import Path

from .nodes import require


class Page:
    def __init__(self, path: Path) -> None:
        self.name = path.name
        self.blocks: dict[tuple[str, int], str] = {}
        for section in re.split(r"^## ", path.read_text(), flags=re.MULTILINE)[1:]:
            heading = section.partition("\n")[0]
            for number, block in enumerate(re.findall(r"^ *```sh\n(.*?)^ *```$", section, re.MULTILINE | re.DOTALL), 1):
                self.blocks[heading, number] = textwrap.dedent(block)
        self.unused = set(self.blocks)

    def block(self, heading: str, number: int = 1) -> str:
        require((heading, number) in self.blocks, f"{self.name} has no block {number} under '{heading}'")
        self.unused.discard((heading, number))
        return self.blocks[heading, number]
