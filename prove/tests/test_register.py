"""The project's own register is valid, and agrees with the pages."""

import re
import subprocess
import unittest
from pathlib import Path

from prove import index, output, records, register
from prove.checkout import git

ROOT = Path(__file__).resolve().parents[2]
PARTS = register.load(ROOT)


class RegisterTest(unittest.TestCase):
    def test_every_page_of_the_evidence_is_regenerated(self) -> None:
        pages = {str(path.relative_to(ROOT)) for path in (ROOT / "docs/evidence").rglob("*") if path.is_file()}
        written = {page for part in PARTS for page in part.outputs if page.startswith("docs/evidence/")}
        self.assertEqual(pages, written | {index.INDEX, records.RECORDS})

    def test_sections_have_their_markers(self) -> None:
        for part in PARTS:
            for marker in output.markers(part) if part.section else ():
                self.assertEqual((ROOT / part.section).read_text().count(marker), 1, marker)

    def test_the_index_has_every_part(self) -> None:
        listed = re.findall(r"^\| `(.+?)`", (ROOT / index.INDEX).read_text(), re.MULTILINE)
        self.assertCountEqual(listed, [part.name for part in PARTS], "run `just prove --index`")

    def test_commands_parse_and_have_their_scripts_and_variables(self) -> None:
        for part in PARTS:
            with self.subTest(part.name):
                subprocess.run(["bash", "-n", "-c", part.command], check=True)
                variables = set(re.findall(r"\$(SYNOD\w*)", part.command))
                self.assertLessEqual(variables, {need.variable for need in part.needs})
                for path in re.findall(r"(?<!/)\b(?:bench|packages|examples|fuzz|lab)/[\w./-]+", part.command):
                    self.assertTrue((ROOT / path).exists(), path)

    def test_parts_that_the_manual_cites_exist(self) -> None:
        cited = git(ROOT, "grep", "-ohE", "`just prove( [a-z][a-z0-9.-]*)+`").replace("`", "").splitlines()
        register.select(PARTS, [name for command in cited for name in command.split()[2:]])
