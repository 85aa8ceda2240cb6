"""The README's figures follow the evidence."""

import io
import tempfile
import unittest
from contextlib import redirect_stderr
from pathlib import Path

from prove import headlines, index
from prove.checkout import git
from prove.headlines import FAILOVER, FIGURES, README
from prove.records import Record, save

ROOT = Path(__file__).resolve().parents[2]
TABLES = """
<!-- kube: generated -->
|  | etcd | Synod |
| p99 latency, ms | 30 (20 to 40) | 6 (5 to 31) |
| CPU time per write, us | 1,900 | 900 |
<!-- end of kube -->
<!-- peak: generated -->
| a second | Synod | etcd |
| puts from h2load | 100 | 10 |
<!-- end of peak -->
<!-- sizes: generated -->
|  | 3 GB | 30 GB |
| anonymous memory, MiB | 190 | 522 |
| memory after a restart, MiB | 124 | 718 |
<!-- end of sizes -->
"""
WAITS = """
<!-- failover table -->
| the leader | store | median | worst |
| is killed | Synod | 1 ms | 2 ms |
| is killed | etcd | 3 ms | 4 ms |
| is paused | Synod | 5 ms | 6 ms |
| is paused | etcd | 7 ms | 8 ms |
<!-- end -->
"""
STALE = "".join(f"before {'stale'.join(headlines.markers(name))} after\n" for name in headlines.SECTIONS)


class ReadmeTest(unittest.TestCase):
    def test_the_readme_agrees_with_the_evidence(self) -> None:
        page = (ROOT / README).read_text()
        for name in headlines.SECTIONS:
            self.assertRegex(page, "(?s)" + ".+".join(headlines.markers(name)))
        self.assertEqual(page, headlines.render(ROOT), "run `just prove --index`")


class HeadlinesTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.root / FAILOVER).parent.mkdir(parents=True)
        for path, text in {README: STALE, FIGURES: TABLES, FAILOVER: WAITS}.items():
            (self.root / path).write_text(text)

    def assert_only_warns(self, cause: str) -> None:
        with redirect_stderr(io.StringIO()) as warning:
            headlines.update(self.root)
        self.assertIn(cause, warning.getvalue())
        self.assertEqual((self.root / README).read_text(), STALE)

    def test_writing_the_index_replaces_the_marked_text(self) -> None:
        git(self.root, "init")
        git(self.root, "add", ".")
        git(self.root, "-c", "user.name=Test", "-c", "user.email=test@localhost", "commit", "--no-gpg-sign", "-m", "Test")
        index.update(self.root, [], {})
        page = (self.root / README).read_text()
        self.assertNotIn("stale", page)
        self.assertIn("p99 of writes, ms | 6 (5 to 31) | 30 (20 to 40) |", page)
        self.assertIn("killed | 1 ms (worst 2 ms) | 3 ms (worst 4 ms) |", page)
        self.assertIn("before <!-- generated: memory -->718 MiB<!-- end of memory --> after\n", page)

    def test_memory_is_the_highest_of_any_run(self) -> None:
        (self.root / FIGURES).write_text(TABLES.replace("522", "522 (90.5 to 1,020)"))
        self.assertEqual(headlines.memory(self.root), "1,020 MiB")

    def test_build_times_that_miss_their_goal_are_shown(self) -> None:
        save(self.root, {"build-times": Record("", "", "release build: 601 s; tests: 1200 s", "601 misses the goal")})
        self.assertRegex(headlines.build_times(self.root), "for 11 minutes, .* takes 20$")

    def test_an_unfinished_build_gives_no_figure(self) -> None:
        save(self.root, {"build-times": Record("", "", "release build: 3 s", "exit status 1")})
        self.assertNotRegex(headlines.build_times(self.root), r"\d")

    def test_a_missing_figure_stops_no_run(self) -> None:
        for old, new in [("718", "-"), ("| 718 |", "|"), ("30 GB", "40 GB"), ("<!-- sizes", "")]:
            with self.subTest(old):
                (self.root / FIGURES).write_text(TABLES.replace(old, new))
                self.assert_only_warns("the table `sizes` of figures.md has no figure")

    def test_a_missing_page_stops_no_run(self) -> None:
        (self.root / FAILOVER).unlink()
        self.assert_only_warns(FAILOVER)
