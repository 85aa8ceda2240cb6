"""The runner as a user sees it, in a temporary repository with a register of its own."""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from tools.prove.checkout import git
from tools.prove.index import INDEX
from tools.prove.pages import PAGES
from tools.prove.records import CHECKS
from tools.prove.register import REGISTER

PAGE = "docs/evidence/page.txt"
EARLIER = '{"earlier": [{"commit": "0", "date": "2020-01-01", "seconds": 1, "failure": ""}]}'
NEEDS = """
[topics]
all = "Everything"
[need]
build = { command = "echo build >>target/ran; echo got 0 | tee target/program", variable = "PROGRAM", path = "program" }
broken = { command = "echo broken >>target/ran; false" }
peer = { variable = "PEER", files = ["server"], version = "2.10", help = "PEER names a directory with 2.10" }
"""


def toml(value: object) -> str:
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{key} = {toml(item)}" for key, item in value.items()) + " }"
    if isinstance(value, list):
        return "[" + ", ".join(map(toml, value)) + "]"
    return json.dumps(value)


def got(**bounds: object) -> list[dict[str, object]]:
    return [{"pattern": r"got (\d+)", "says": "It got {0} apples", **bounds}]


def part(name: str, command: str = "echo got 7", **keys: object) -> str:
    table = {"name": name, "tier": "gate", "groups": ["all"], "claim": "It holds.", "minutes": 1, "result": got()} | keys
    table["command"] = f'echo {name} >>"$TARGET/ran"; {command}'
    return "[[part]]\n" + "".join(f"{key} = {toml(value)}\n" for key, value in table.items())


def command_cell(names: str) -> str:
    return f"| `just prove {names}` |"


class RunnerTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        git(self.root, "init")
        for key, value in {"user.name": "Test", "user.email": "test@localhost", "commit.gpgSign": "false"}.items():
            git(self.root, "config", key, value)
        self.write(".gitignore", "target")
        self.write(CHECKS, EARLIER)
        for page in (PAGE, *PAGES):
            self.write(page, "old\n")

    def write(self, path: str, text: str) -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def read(self, path: str) -> str:
        return (self.root / path).read_text()

    def commit(self, *parts: str) -> str:
        if parts:
            self.write(REGISTER, NEEDS + "".join(parts))
        git(self.root, "add", ".")
        git(self.root, "commit", "-m", "Test")
        return git(self.root, "rev-parse", "--short=8", "HEAD")

    def prove(self, status: int, *arguments: str, **variables: str) -> list[str]:
        """Returns the builds and parts that ran."""
        self.write("target/ran", "")
        variables |= {"PATH": os.environ["PATH"], "PYTHONPATH": str(Path(__file__).resolve().parents[3])}
        command = [sys.executable, "-m", "tools.prove", *arguments]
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

    def test_the_gate_and_the_long_run_have_separate_records(self) -> None:
        self.write(PAGE, "<!-- generated: a --><!-- end of a -->")
        sized = part("a", "echo '| got {size} | x |'", tier="long", size=1000, gate={"size": 10}, section=PAGE)
        self.commit(sized, part("b", claim="Another."), part("c", tier="benchmarks"))
        self.assertEqual(self.prove(0, "long"), ["a"])
        self.assertEqual(self.prove(0), ["a", "b"])
        self.assertEqual(self.prove(0, "benchmarks"), ["c"])
        self.assertIn(f"| It got 1,000 apples. {command_cell('a')}", self.read(INDEX))
        self.assertIn("| got 1000 | x |", self.read(PAGE))

    def test_a_later_commit_changes_no_record_and_no_page(self) -> None:
        first = self.commit(part("a"), part("b"))
        self.prove(0)
        self.commit()
        self.assertEqual(self.prove(0), [], "a commit of results is no new code")
        self.write("main.rs", "// A comment.")
        second = self.commit()
        self.prove(0, "--index")
        self.assertEqual(git(self.root, "status", "--porcelain"), "")

        self.assertEqual(self.prove(0, "b"), ["b"])
        commits = {name: runs[-1]["commit"] for name, runs in json.loads(self.read(CHECKS)).items()}
        self.assertEqual((commits["a"], commits["b"]), (first, second))

    def test_documentation_may_be_committed_during_a_run(self) -> None:
        first = self.commit(part("a", "echo got 1 | tee README.md; git commit -qam Edit"), part("b"))
        self.prove(0)
        self.assertIn("2 passed when they last ran, 0 failed, and 0 have not run yet.", self.read(INDEX))
        self.assertEqual(json.loads(self.read(CHECKS))["b"][-1]["commit"], first)

    def test_a_benchmark_keeps_all_runs_of_one_program(self) -> None:
        self.write(PAGE, "head <!-- generated: a --><!-- end of a --> tail")
        speed = part("a", 'echo "| load | rate |"; echo "|---|---|"; echo "| put | got $RATE |"', tier="benchmarks", section=PAGE)
        self.commit(speed)
        self.prove(0, "a", RATE="50")
        self.prove(0, "--again", "a", RATE="344")
        self.commit(speed, part("b"))
        self.prove(0, "a", RATE="60")
        self.assertRegex(self.read(PAGE), r"(?s)^head .*\| put \| got 60 \(50 to 344\) \|.* 3 runs.* tail$")
        self.assertIn("| It got 60 (50 to 344) apples.", self.read(INDEX))
        self.assertIn("(3 runs)", self.read(INDEX))

        self.write("main.rs", "")
        self.commit()
        self.prove(0, "a", RATE="7")
        self.assertIn("| put | got 7 |", self.read(PAGE))

    def test_a_repeat_does_not_hide_the_failure_of_a_benchmark(self) -> None:
        self.commit(part("a", """echo '{"rate": 5}' >"$DATA"; exit $STATUS""", tier="benchmarks", result=[]))
        self.prove(1, "a", STATUS="1")
        self.prove(0, "a", STATUS="0")
        self.assertIn("**Failed in 1 of 2 runs:** exit status 1", self.read(INDEX))
        runs = json.loads(self.read("docs/evidence/figures/a.json"))["a"]
        self.assertEqual([run["data"] for run in runs], [{"rate": 5}] * 2)

    def test_simulations_run_beside_all_parts_but_benchmarks(self) -> None:
        self.commit(
            part("speed", "cat target/simulated", tier="benchmarks"),
            part("sim", "until [ -e target/real ]; do sleep 0.1; done; echo got $(nice) | tee target/simulated", simulation=True),
            part("real", "echo got 1 | tee target/real"),
            part("endless", "while :; do :; done", simulation=True, minutes=0.01),
        )
        self.prove(1, "all")
        self.assertIn("3 succeeded, 0 had succeeded before, 1 failed: endless", self.output)
        self.assertIn("limit of CPU time", self.output)
        self.assertEqual(self.read("target/simulated"), "got 19\n")
        self.prove(0, "--again", "sim", "speed")
        self.assertEqual(self.read("target/simulated"), f"got {os.nice(0)}\n", "no other check needs the CPU")

    def test_an_interruption_stops_simulations(self) -> None:
        self.commit(part("a", "echo $$ >target/pid; sleep 0.5; kill $PPID; exec sleep 600", simulation=True))
        self.prove(1)
        self.assertRaises(ProcessLookupError, os.kill, int(self.read("target/pid")), 0)
        self.assertFalse((self.root / INDEX).exists())

    def test_each_kind_of_failure_is_recorded(self) -> None:
        failures = {
            "exit status 1": part("pipe", "false | cat; echo got 1"),
            "the output has no line that matches": part("silent", "true"),
            "the command gave no result": part("empty", result=[]),
            "not finished": part("slow", "sleep 60", minutes=0.001),
            "the command did not write": part("stale", pages=[PAGE]),
            "the output has no lines for": part("bare", section=PAGE),
            "expected at most 8, found 9": part("high", "echo got 1 got 9", result=got(at_most=8)),
            "expected at least 8, found 7": part("low", result=got(at_least=8)),
        }
        self.commit(*failures.values(), part("met", result=got(at_least=7, at_most=7)))
        self.prove(1)
        self.assertIn("1 passed when they last ran, 8 failed", self.read(INDEX))
        for reason in failures:
            self.assertIn(f"**Failed:** {reason}", self.read(INDEX))

    def test_a_part_that_lacks_something_fails_without_a_record(self) -> None:
        self.commit(part("alone", needs=["build", "peer"]), part("{each}", each=["x", "y"], needs=["broken"]))
        self.assertEqual(self.prove(1), ["broken"])
        self.assertIn("needs peer: PEER is not set; PEER names", self.output)
        self.assertIn("3 failed: alone, x, y", self.output)
        self.assertEqual(self.read(CHECKS), EARLIER)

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

    def test_a_prebuilt_program_leaves_no_record_and_no_page(self) -> None:
        self.commit(part("a", f'"$PROGRAM" got 3 | tee {PAGE}', needs=["build"], pages=[PAGE]))
        self.assertEqual(self.prove(0, PROGRAM="/bin/echo"), ["a"])
        self.prove(1, PROGRAM="/no/program")
        self.assertIn("PROGRAM names /no/program, which does not exist", self.output)
        self.assertEqual(git(self.root, "status", "--porcelain"), "")

    def test_uncommitted_code_leaves_no_record_and_no_page(self) -> None:
        self.commit(part("a", f"echo got 3 | tee {PAGE}", pages=[PAGE]))
        self.write("main.rs", "")
        self.assertEqual(self.prove(0), ["a"])
        self.assertIn("not committed: main.rs", self.output)
        self.assertEqual(git(self.root, "status", "--porcelain"), "?? main.rs")

    def test_code_that_changes_during_a_part_is_not_proved(self) -> None:
        for command in ("echo got 1 | tee main.rs", "echo got 2 | tee main.rs; git commit -qam Edit"):
            self.commit(part("a", command))
            self.prove(1)
            self.assertIn("the code changed during the run", self.output)
            self.assertEqual(self.read(CHECKS), EARLIER)

    def test_an_interrupted_run_stops_its_command_and_keeps_earlier_results(self) -> None:
        self.commit(part("a"), part("b", "echo $$ >target/pid; sleep 0.5; kill $PPID; exec sleep 60"))
        self.prove(1)
        self.assertRaises(ProcessLookupError, os.kill, int(self.read("target/pid")), 0)
        self.assertEqual(self.prove(0, "a"), [])

    def test_an_interrupted_repeat_keeps_the_result_and_its_page(self) -> None:
        command = f'echo got 1 ${{SIGNAL-}} | tee {PAGE}; [ -z "${{SIGNAL-}}" ] || {{ kill -$SIGNAL $PPID; exec sleep 60; }}'
        self.commit(part("a", command, pages=[PAGE]))
        self.prove(0)
        self.commit()
        self.addCleanup(signal.signal, signal.SIGHUP, signal.signal(signal.SIGHUP, signal.SIG_DFL))
        for name in ("INT", "HUP"):
            self.assertEqual(self.prove(1, "--again", SIGNAL=name), ["a"])
            self.assertEqual(git(self.root, "status", "--porcelain"), "")

    def test_a_part_does_not_start_beside_the_command_of_a_killed_run(self) -> None:
        self.commit(part("a", "echo $$ >target/pid; kill -9 $PPID; exec sleep 60"))
        self.prove(-signal.SIGKILL)
        self.addCleanup(os.kill, int(self.read("target/pid")), signal.SIGKILL)
        self.assertEqual(self.prove(1), [])
        self.assertIn("a is still running", self.output)

    def test_badly_merged_records_hide_no_failure(self) -> None:
        self.commit(part("a", "false"))
        self.prove(1)
        failure, records = '"failure": "exit status 1",', self.read(CHECKS)
        for merged in ("", failure + '"failure": "",'):
            self.write(CHECKS, records.replace(failure, merged))
            self.assertEqual(self.prove(1), [])
            self.assertIn("restore it from git", self.output)

    def test_missing_or_damaged_records_are_refused(self) -> None:
        self.commit(part("a"), part("b", tier="benchmarks"))
        for path, text in [(CHECKS, "{}"), (CHECKS, EARLIER.replace(": 1,", ': "x",')), ("docs/evidence/figures/b.json", "{}")]:
            self.write(path, text)
            self.prove(1, "--index")
            self.assertRegex(self.output, f"{path}: .*; restore it from git")
            (self.root / path).unlink()
            self.write(CHECKS, EARLIER)
        (self.root / CHECKS).unlink()
        self.prove(1, "--index")
        self.assertIn("results.json is missing; restore it from git", self.output)

    def test_an_old_page_gives_no_result(self) -> None:
        self.write(PAGE, "got 42\n")
        self.commit(part("a", f"cat {PAGE}", pages=[PAGE]))
        self.prove(1)
        self.assertNotIn("got 42", self.output + self.read(CHECKS))

    def test_a_source_archive_lists_and_renders(self) -> None:
        self.commit(part("a", f"echo old >{PAGE}", pages=[PAGE]))
        shutil.rmtree(self.root / ".git")
        for flag in ("--list", "--index"):
            self.prove(0, flag)
        self.assertEqual(self.prove(1), [])
        self.assertIn("only in a git clone", self.output)

    def test_the_index_has_descriptions_and_rounded_figures(self) -> None:
        self.commit(part("{each}", "echo got 370672", each={"a": "red"}, claim="It is {description}.", rounded=True))
        self.prove(0, "a")
        self.assertIn("| It is red. | It got 371,000 apples.", self.read(INDEX))

    def test_a_sum_hides_no_failure_and_no_missing_run(self) -> None:
        self.commit(part("a", "echo got 2"), part("b", "echo got 3"), part("c", "echo got 7; false"), part("d"))
        self.prove(1, "a", "b", "c")
        row = r"`c`: \*\*Failed:\*\* exit status 1.*<br>`a`, `b`: It got 5 apples\.<br>`d`: \*\*Not run yet\.\*\* \|"
        self.assertRegex(self.read(INDEX), row)
        self.assertIn(command_cell("a b c d"), self.read(INDEX))

    def test_a_long_check_hides_no_failure_of_the_gate(self) -> None:
        self.commit(part("a", "echo got {size}; test {size} = 1000", tier="long", size=1000, gate={"size": 10}))
        self.prove(0, "long")
        self.prove(1)
        self.assertRegex(self.read(INDEX), r"`a-gate`: \*\*Failed:\*\* exit status 1.*<br>`a`: It got 1,000 apples")

    def test_a_register_with_a_byte_order_mark_is_read(self) -> None:
        self.commit(part("a"))
        self.write(REGISTER, "\ufeff" + self.read(REGISTER).replace("\n", "\r\n"))
        self.assertEqual(self.prove(0), ["a"])

    def test_mistakes_are_named_before_anything_runs(self) -> None:
        for parts in (part("a"), part("a", typo=1), part("a", needs=["typo"]), part("a") + 2 * part("typo")):
            self.commit(parts)
            self.assertEqual(self.prove(1, "a", "typo"), [])
            self.assertIn("typo", self.output)
        mistakes = {
            "without quotes": part("a", result=got(at_most="9")),
            "a benchmark has no goal": part("a", tier="benchmarks", result=got(at_most=50)),
            "would overwrite": part("a", tier="long", gate={"size": 1}, pages=[PAGE]),
            "index 1 out of range": part("a", result=got(says="{1}")),
        }
        for message, mistake in mistakes.items():
            self.commit(mistake)
            self.assertEqual(self.prove(1), [])
            self.assertIn(message, self.output)
