"""The runner as a user sees it, in a temporary repository with a register of its own."""

import json
import os
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from prove.checkout import git
from prove.index import INDEX
from prove.records import RECORDS
from prove.register import REGISTER

PAGE = "docs/evidence/page.txt"
NEEDS = """
[need]
build = { command = "echo build >>target/ran; echo got 0 | tee target/program", variable = "PROGRAM", path = "program" }
broken = { command = "echo broken >>target/ran; false" }
peer = { variable = "PEER", files = ["server"], version = "2.10", help = "PEER names a directory with 2.10" }
"""


def part(name: str, command: str = "echo got 7", **keys: object) -> str:
    table = {"name": name, "groups": ["all"], "claim": "It holds.", "minutes": 1, "result": r"got \d+"} | keys
    table["command"] = f'echo {name} >>"$TARGET/ran"; {command}'
    return "[[part]]\n" + "".join(f"{key} = {json.dumps(value)}\n" for key, value in table.items())


class RunnerTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        git(self.root, "init")
        self.write(".gitignore", "target")
        self.write(PAGE, "old\n")

    def write(self, path: str, text: str) -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def read(self, path: str) -> str:
        return (self.root / path).read_text()

    def commit(self, *parts: str) -> str:
        if parts:
            self.write(REGISTER, NEEDS + "".join(parts))
        git(self.root, "add", ".")
        git(self.root, "-c", "user.name=Test", "-c", "user.email=test@localhost", "commit", "--no-gpg-sign", "-m", "Test")
        return git(self.root, "rev-parse", "--short=8", "HEAD")

    def prove(self, status: int, *arguments: str, **variables: str) -> list[str]:
        """Returns the builds and parts that ran."""
        self.write("target/ran", "")
        variables |= {"PATH": os.environ["PATH"], "PYTHONPATH": str(Path(__file__).resolve().parents[2])}
        command = [sys.executable, "-m", "prove", *arguments]
        ran = subprocess.run(command, cwd=self.root, env=variables, capture_output=True, text=True, check=False)
        self.output = ran.stdout + ran.stderr
        self.assertEqual(ran.returncode, status, self.output)
        self.assertNotIn("Traceback", self.output)
        return self.read("target/ran").split()

    def test_only_failed_parts_are_repeated_and_builds_run_once(self) -> None:
        self.commit(part("a", "false"), part("{each}", each=["b", "c"], needs=["build"]))
        self.assertEqual(self.prove(1), ["a", "build", "b", "c"])
        self.assertEqual(self.prove(1, "all"), ["a"])
        self.assertEqual(self.prove(0, "--again", "c"), ["build", "c"])

    def test_a_result_lasts_until_its_code_or_command_changes(self) -> None:
        self.commit(part("a"), part("b", "echo got 1 bench/script"))
        self.prove(0)
        for path, due in [(PAGE, []), ("README.md", []), ("bench/script", ["b"]), ("main.rs", ["a", "b"])]:
            self.write(path, "changed")
            self.assertEqual(self.prove(0), due, path)
        self.commit(part("a"), part("b"))
        self.assertEqual(self.prove(0), ["b"])

    def write_crates(self) -> None:
        self.write("Cargo.toml", 'workspace.dependencies = { node = { path = "node" }, bytes = "1" }')
        self.write("sim/Cargo.toml", "dependencies = { node.workspace = true, bytes.workspace = true }")
        self.write("node/Cargo.toml", 'target.unix.dependencies.core.path = "../core"')
        self.write("core/Cargo.toml", "")

    def test_only_the_code_that_a_part_runs_counts(self) -> None:
        self.write_crates()
        self.write("bench/outer", "bench/inner")
        self.commit(part("b", "echo got 1 bench/outer"), part("s", crate="sim"), part("t", "echo got 1 cargo test"))
        self.prove(0)
        changes = {"core/src/a.rs": "bst", "front/src/a.rs": "bt", "core/tests/a.rs": "t", "Cargo.lock": "bst"}
        changes |= {"lab/failover/src/a.rs": "t", "justfile": "", "rust-toolchain.toml": "bst"}
        for path, due in (changes | {"bench/inner": "b", "bench/rig.py": "b", "bench/other": ""}).items():
            self.write(path, "changed")
            self.assertCountEqual(self.prove(0), due, path)

    def test_simulations_run_beside_all_parts_but_benchmarks(self) -> None:
        self.write_crates()
        self.commit(
            part("speed", "cat target/simulated", groups=["benchmarks"]),
            part("sim", "until [ -e target/real ]; do sleep 0.1; done; echo got $(nice) | tee target/simulated", crate="sim"),
            part("real", "echo got 1 | tee target/real"),
            part("endless", "while :; do :; done", crate="sim", minutes=0.01),
        )
        self.prove(1)
        self.assertIn("3 passed, 0 had passed before, 1 failed endless", self.output)
        self.assertIn("limit of CPU time", self.output)
        self.assertEqual(self.read("target/simulated"), "got 19\n")

    def test_an_interruption_stops_simulations(self) -> None:
        self.write_crates()
        self.commit(part("a", "echo $$ >target/pid; sleep 0.5; kill $PPID; exec sleep 600", crate="sim"))
        self.prove(1)
        self.assertRaises(ProcessLookupError, os.kill, int(self.read("target/pid")), 0)
        self.assertFalse((self.root / INDEX).exists())

    def test_the_index_names_the_code_of_each_result(self) -> None:
        first = self.commit(part("a", needs=["build"]), part("b"), part("c"))
        self.prove(0, "a")
        self.write("main.rs", "")
        self.prove(0, "b")
        self.assertIn(f"**passed**: got 7 | {first}-dirty,", self.read(INDEX))
        second = self.commit()
        self.prove(0, "--index")
        for text in (f"**passed on older code**: got 7 | {first},", f"**passed**: got 7 | {second},", "**not run**"):
            self.assertIn(text, self.read(INDEX))

    def test_each_kind_of_failure_is_recorded(self) -> None:
        def goal(word: str, bound: str) -> str:
            return f"goals = [{{ what = 'n', pattern = '{word} (.)', {bound} }}]\n"

        failures = {
            "exit status 1": part("pipe", "false | cat; echo got 1"),
            "the output has no result": part("silent", "true"),
            "not finished": part("slow", "sleep 60", minutes=0.001),
            "the command did not write": part("stale", pages=[PAGE]),
            "9 misses the goal": part("high", "echo got 1 got 9") + goal("got", "at_most = 8"),
            "7 misses the goal": part("low") + goal("got", "at_least = 8"),
            "the output has no figure": part("absent") + goal("other", "at_most = 8"),
            "needs peer: PEER is not set; PEER names": part("alone", needs=["build", "peer"]),
            "needs broken": part("{each}", each=["x", "y"], needs=["broken"]),
        }
        self.commit(*failures.values(), part("met") + goal("got", "at_least = 7, at_most = 7"))
        ran = self.prove(1)
        self.assertEqual((ran.count("broken"), ran.count("build")), (1, 0))
        self.assertIn("**10 failed, 1 passed**", self.read(INDEX))
        for reason in failures:
            self.assertIn(f"**failed**: {reason}", self.read(INDEX))

    def test_a_tolerated_miss_is_shown_and_a_worse_one_fails(self) -> None:
        goal = "goals = [{ what = 'n', pattern = 'got (.)', at_most = 5, tolerated = 7 }]\n"
        self.commit(part("n{each}", "echo got {each}", each=["5", "7", "8"], groups=["benchmarks"], limit="syncs.") + goal)
        self.prove(1)
        self.assertIn("1 failed n8", self.output)
        for text in ("within a stated limit: `n7`.", "**7 misses the goal (n: at most 5), within the limit of 7**"):
            self.assertIn(text, self.read(INDEX))
        self.commit(part("a", limit="none.") + goal)
        self.assertEqual(self.prove(1), [])
        self.assertIn("only a benchmark", self.output)

    def test_the_index_shows_the_steal_time_of_benchmarks(self) -> None:
        self.commit(part("a"), part("b", "sleep 0.1; echo got 7", groups=["benchmarks"]))
        self.prove(0)
        rows = [line for line in self.read(INDEX).splitlines() if "% steal time" in line]
        self.assertEqual([row.split()[1] for row in rows], ["`b`"])

    def test_a_peer_of_another_version_is_refused(self) -> None:
        self.commit(part("a", needs=["peer"]))
        self.write("target/peer/server", "")
        self.assertEqual(self.prove(1, PEER=f"{self.root}/target/peer"), [])
        self.assertIn("cannot run server --version", self.output)
        (self.root / "target/peer/server").chmod(0o755)
        for version in ["2.1.0", "2.100.0", "12.10.0", "3.2.10", "2.10-rc", "2.9.0\nGo 2.10"]:
            self.write("target/peer/server", f"#!/bin/sh\necho 'server: v{version}'")
            self.assertEqual(self.prove(1, PEER=f"{self.root}/target/peer"), [], version)
            self.assertIn("server is not version 2.10", self.output)
        self.write("target/peer/server", "#!/bin/sh\necho server: v2.10.29")
        self.assertEqual(self.prove(0, PEER=f"{self.root}/target/peer"), ["a"])
        register = self.read(REGISTER)
        for old, new in [('files = ["server"], ', ""), ('"2.10"', '"2.11"')]:
            self.write(REGISTER, register.replace(old, new))
            self.prove(1)
            self.assertIn("a version needs files, and a help", self.output)
        self.write(REGISTER, register.replace("2.10", "2.11"))
        self.prove(1, PEER=f"{self.root}/target/peer")
        self.assertIn("server is not version 2.11", self.output)

    def test_a_prebuilt_program_leaves_no_record_and_no_page(self) -> None:
        self.commit(part("a", f'"$PROGRAM" got 3 | tee {PAGE}', needs=["build"], pages=[PAGE]))
        self.assertEqual(self.prove(0, PROGRAM="/bin/echo"), ["a"])
        self.assertEqual(git(self.root, "status", "--porcelain"), "")

    def test_code_that_changes_during_a_part_is_not_proved(self) -> None:
        self.commit(part("a", "echo got 1 | tee main.rs"))
        self.prove(1)
        self.assertFalse((self.root / INDEX).exists())

    def test_an_interrupted_run_stops_its_command_and_keeps_earlier_results(self) -> None:
        self.commit(part("a"), part("b", "echo $$ >target/pid; sleep 0.5; kill $PPID; exec sleep 60"))
        self.prove(1)
        self.assertRaises(ProcessLookupError, os.kill, int(self.read("target/pid")), 0)
        self.assertEqual(self.prove(0, "a"), [])

    def test_a_pass_does_not_outlast_its_page_or_an_interrupted_repeat(self) -> None:
        command = f'echo got 1 | tee {PAGE}; [ -z "${{SIGNAL-}}" ] || {{ kill -$SIGNAL $PPID; exec sleep 60; }}'
        self.commit(part("a", command, pages=[PAGE]))
        self.prove(0)
        (self.root / PAGE).unlink()
        self.assertEqual(self.prove(1, SIGNAL="INT"), ["a"])
        self.assertEqual(self.prove(0), ["a"])
        self.addCleanup(signal.signal, signal.SIGHUP, signal.signal(signal.SIGHUP, signal.SIG_DFL))
        for name in ("INT", "HUP"):
            self.prove(1, "--again", SIGNAL=name)
            self.assertEqual(self.prove(0), ["a"], name)

    def test_a_part_does_not_start_beside_the_command_of_a_killed_run(self) -> None:
        self.commit(part("a", "echo $$ >target/pid; kill -9 $PPID; exec sleep 60"))
        self.prove(-signal.SIGKILL)
        self.addCleanup(os.kill, int(self.read("target/pid")), signal.SIGKILL)
        self.assertEqual(self.prove(1), [])
        self.assertIn("a is still running", self.output)

    def test_badly_merged_records_hide_no_failure(self) -> None:
        self.commit(part("a", "false"))
        self.prove(1)
        failure, records = '"failure": "exit status 1",', self.read(RECORDS)
        for merged in ("", failure + '"failure": "",'):
            self.write(RECORDS, records.replace(failure, merged))
            self.assertEqual(self.prove(1), [])
            self.assertIn("restore it from git", self.output)

    def test_a_run_with_nothing_to_do_writes_the_index(self) -> None:
        self.commit(part("a"))
        self.prove(0)
        self.write(INDEX, "edited")
        last = self.commit()
        self.assertEqual(self.prove(0), [])
        self.assertIn(f"at commit {last}: **1 passed**", self.read(INDEX))

    def test_a_register_with_a_byte_order_mark_is_read(self) -> None:
        self.commit(part("a"))
        self.write(REGISTER, "\ufeff" + self.read(REGISTER).replace("\n", "\r\n"))
        self.assertEqual(self.prove(0), ["a"])

    def test_a_section_is_replaced(self) -> None:
        page = "head\n<!-- just prove a -->\n\n{}\n\n<!-- end of a -->\ntail\n"
        self.write(PAGE, page.format("old"))
        self.commit(part("a", "echo got 1; echo '| row |'", section=PAGE))
        self.prove(0)
        self.assertEqual(self.read(PAGE), page.format("| row |"))

    def test_a_stale_page_does_not_reproduce(self) -> None:
        self.commit(part("a", f"echo got 1 | tee {PAGE}", pages=[PAGE], ci_turn=1), part("b"))
        self.assertEqual(self.prove(1, "--reproduce"), ["a"])
        self.assertEqual(self.read(PAGE), "old\n")
        self.prove(0)
        self.prove(0, "--reproduce")

    def test_mistakes_are_named_before_anything_runs(self) -> None:
        for parts in (part("a"), part("a", typo=1), part("a", needs=["typo"]), part("a") + 2 * part("typo")):
            self.commit(parts)
            self.assertEqual(self.prove(1, "a", "typo"), [])
            self.assertIn("typo", self.output)
        self.commit(part("a") + "goals = [{ what = 'n', pattern = 'got (.)', at_most = '9' }]")
        self.assertEqual(self.prove(1), [])
        self.assertIn("without quotes", self.output)
