"""Figures come from all runs, and a benchmark fails on a lost event."""

import io
import json
import runpy
import sys
import tempfile
import unittest
from contextlib import redirect_stdout
from pathlib import Path
from unittest import mock

from tools.prove.figures import LIST, MEMORY, MIB, P99, Figures
from tools.prove.medians import figure, merge_tables, merge_texts
from tools.prove.records import Run

ROOT = Path(__file__).resolve().parents[3]


def kube_run(*rounds: dict[str, object]) -> Run:
    return Run("commit", "date", 1, "", data={"kube": {"runs": {"synod": list(rounds)}}})


class MediansTest(unittest.TestCase):
    def test_a_figure_is_the_median_and_the_range(self) -> None:
        self.assertEqual(figure([48.89, 344.2, 64.91, 67.83]), "66.4 (48.9 to 344)")
        self.assertEqual(figure([3749.9, 3750.1]), "3,750")
        self.assertEqual(figure([]), "-")

    def test_texts_are_merged_number_by_number(self) -> None:
        self.assertEqual(merge_texts(["p99 1,000 ms of 7", "p99 9 ms of 7", "p99 20 ms of 7"]), "p99 20 (9 to 1,000) ms of 7")
        self.assertEqual(merge_texts(["10% (1% to 14%)", "12% (9% to 30%)"]), "11% (1% to 30%)")

    def test_no_run_is_dropped_if_runs_cannot_be_merged(self) -> None:
        self.assertEqual(merge_texts(["never", "4.1 s"]), "never / 4.1 s")
        whole = [["rate", "time"], ["1", "2"]]
        partial = [["rate", "time"]]
        self.assertEqual(merge_tables([[whole], [partial]]), [whole, partial])

    def test_a_cell_has_every_round_of_every_run(self) -> None:
        first = kube_run({"latency_us": {"p99": 1000}, "list_us": 5e6}, {"latency_us": {"p99": 2000}, "list_us": None})
        second = kube_run({"latency_us": {"p99": 90_000}, "anonymous_bytes": [MIB, 3 * MIB]})
        figures = Figures({"bench-kube": [first, second]})
        self.assertEqual(figures.cell("kube", "Synod", P99), "2 (1 to 90)")
        self.assertEqual(figures.cell("kube", "Synod", LIST), "5, in 1 of 3 runs")
        self.assertEqual(figures.values("kube", "Synod", MEMORY), [3])

    def test_the_readme_shows_both_kinds_of_failover_with_their_ratios(self) -> None:
        waits = {("kill", "Synod"): 7, ("kill", "etcd"): 7000, ("pause", "Synod"): 300, ("pause", "etcd"): 600}
        results = [{"fault": fault, "store": store, "median_ms": wait} for (fault, store), wait in waits.items()]
        table = Figures({"failover-table": [Run("commit", "date", 1, "", data={"results": results})]}).comparison()
        self.assertEqual([row[1:4] for row in table[-2:]], [["7", "7,000", "< 0.01"], ["300", "600", "0.50"]])

    def test_the_checker_has_the_ratios_of_all_runs(self) -> None:
        first = Run("commit", "date", 1, "", data={"ratios": {"Porcupine": [0.1, 0.5], "AWDIT": [0.2]}})
        second = Run("commit", "date", 1, "", data={"ratios": {"Porcupine": [1.5]}})
        words = Figures({"bench-checker-peers": [first, second]}).checker_ratios()
        self.assertEqual(words, "0.50 (0.10 to 1.50) of Porcupine's CPU time, and 0.20 of AWDIT's")

    def test_a_store_fell_behind_only_if_writes_were_not_sent(self) -> None:
        verdicts = {
            (): "Synod was not measured",
            (0, 0): "Synod kept up",
            (0, 40, 0): "Synod fell behind in 1 of 3 runs: 40 writes were never sent",
            (40, 60): "Synod fell behind: 50 (40 to 60) writes were never sent",
        }
        for unsent, verdict in verdicts.items():
            figures = Figures({"bench-kube": [kube_run({"dropped": count}) for count in unsent]})
            self.assertEqual(figures.load_verdict("kube", "Synod"), verdict)


class MeasureTest(unittest.TestCase):
    def measure(self, **fields: object) -> None:
        """Runs bench/measure with a program that reports these fields."""
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        result: dict[str, object] = {"latency_us": {"p99": 1}, "failed": 0, "dropped": 0, "events_lost": 0, "events_wrong": 0, "ended_early": None}
        result |= {"anonymous_bytes": [1], **fields}
        program = directory / "synod"
        program.write_text(f"#!/bin/sh\necho '{json.dumps(result)}'")
        program.chmod(0o755)
        script = str(ROOT / "bench/measure")
        with (
            mock.patch("sys.argv", [script, "etcd", "size-3", f"--synod={program}", f"--json={directory}/data"]),
            mock.patch("sys.path", [str(ROOT / "bench"), *sys.path]),
            # On a busy machine, syncing all disks takes many seconds.
            mock.patch("os.sync"),
            redirect_stdout(io.StringIO()),
        ):
            runpy.run_path(script, run_name="__main__")
        self.assertEqual(json.loads((directory / "data").read_text())["size-3"]["runs"], {"synod": [result]})

    def test_a_slow_run_is_reported(self) -> None:
        self.measure(latency_us={"p99": 1e9}, dropped=1000)

    def test_a_lost_or_wrong_event_fails(self) -> None:
        with self.assertRaisesRegex(SystemExit, "lost 1 events"):
            self.measure(events_lost=1)
        with self.assertRaisesRegex(SystemExit, "got 1 wrong"):
            self.measure(events_wrong=1)
        with self.assertRaisesRegex(SystemExit, "ended early: a member has exited"):
            self.measure(ended_early="a member has exited")
