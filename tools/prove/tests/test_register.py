"""The project's own register is valid, and its pages are what the recorded results give."""

import re
import subprocess
import unittest
from pathlib import Path

from tools.prove import output, pages, records, register

ROOT = Path(__file__).resolve().parents[3]
PARTS = register.load(ROOT)


class RegisterTest(unittest.TestCase):
    def test_the_committed_pages_are_rendered_from_the_results(self) -> None:
        for name, text in pages.render(ROOT, PARTS).items():
            with self.subTest(name):
                self.assertEqual((ROOT / name).read_text(), text, "run `just prove --index`")

    def test_every_file_and_record_of_the_evidence_has_a_source(self) -> None:
        files = {str(path.relative_to(ROOT)) for path in (ROOT / "docs/evidence").rglob("*") if path.is_file()}
        written = {page for part in PARTS for page in [*part.pages, records.file_of(part)]}
        self.assertLessEqual(files, written | set(pages.render(ROOT, PARTS)))
        self.assertLessEqual(set(records.read(ROOT / records.CHECKS)), {part.name for part in PARTS})

    def test_sections_have_their_markers(self) -> None:
        for part in PARTS:
            if part.section:
                names = [name for _, name, _ in pages.MARKED.findall((ROOT / part.section).read_text())]
                self.assertEqual(names.count(part.name), 1, part.name)

    def test_the_full_tests_need_every_program_that_a_test_asks_for(self) -> None:
        """In a part, a test that lacks a program fails instead of skipping."""
        sources = "".join(path.read_text() for path in (ROOT / "cli/tests").rglob("*.rs"))
        programs = set(re.findall(r'installed_or_skip\("([^"]+)"', sources))
        [part] = register.select(PARTS, ["full-tests"])
        # A need with a variable puts nothing on the PATH. A need's name may end in a version.
        provided = {re.sub(r"-[\d.]+$", "", need.name) for need in part.needs if not need.variable}
        self.assertIn("helm", programs)
        self.assertEqual(programs - provided, set())

    def test_commands_parse_and_have_their_scripts_and_variables(self) -> None:
        for part in PARTS:
            with self.subTest(part.name):
                subprocess.run(["bash", "-n", "-c", part.command], check=True)
                variables = set(re.findall(r"\$(SYNOD\w*)", part.command))
                self.assertLessEqual(variables, {need.variable for need in part.needs})
                for path in re.findall(r"(?<!/)\b(?:bench|packages|examples|tools|lab)/[\w./-]+", part.command):
                    self.assertTrue((ROOT / path).exists(), path)

    def test_parts_that_the_manual_cites_exist(self) -> None:
        trees = ["bench", "cli", "consensus", "docs", "examples", "lab", "store", "tests/data", "tools/prove"]
        files = [*ROOT.glob("*.md"), *(path for tree in trees for path in (ROOT / tree).rglob("*") if path.is_file())]
        cited = [names for file in files for names in re.findall(rb"`just prove((?: [a-z][a-z0-9.-]*)+)`", file.read_bytes())]
        self.assertTrue(register.select(PARTS, b"".join(cited).decode().split()))

    def test_an_error_fails_a_benchmark(self) -> None:
        lines = {
            "failover-table": "| is killed | Synod | 11 ms | 44 ms | {} |",
            "failover-load": "| Synod | {} | 92,588,193 | 0 | 435 ms |",
            "slow-disks": "synod: {} of 60 writes failed",
            "bench-overload": "| synod | another user | 414 | 10.0 x | 0.5 x | 182.4 ms | 21.1 ms | 71.8 ms | {} of 1000 |",
        }
        for part in register.select(PARTS, list(lines)):
            with self.subTest(part.name):
                (errors,) = [finding for finding in part.result if finding.at_most == 0]
                output.check(errors, lines[part.name].format(0))
                with self.assertRaisesRegex(register.Failure, "at most 0, found 1"):
                    output.check(errors, lines[part.name].format(1))
