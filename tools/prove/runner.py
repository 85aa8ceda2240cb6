"""Runs parts, and records each result as a result of the commit that the run started on."""

import json
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import checkout, host, output, pages, records, shell
from .needs import Provider, is_prebuilt
from .records import Run
from .register import Failure, Part

NOT_WRITTEN = "the command did not write"


def modified(page: Path) -> int:
    return page.stat().st_mtime_ns if page.exists() else 0


def restore(contents: dict[Path, bytes | None]) -> None:
    for page, content in contents.items():
        if content is None:
            page.unlink(missing_ok=True)
        else:
            page.write_bytes(content)


def report_failure(part: Part, reason: str, log: Path) -> None:
    tail = [f"    {line}" for line in log.read_text(errors="replace").splitlines()[-15:]]
    if reason.startswith(NOT_WRITTEN):
        # The output may quote the old page, which says nothing about this run.
        tail = []
    print(*tail, f"{part.name}: FAILED: {reason}", sep="\n", flush=True)


class Runner:
    """One run, on the code as it was at the start: builds are not repeated."""

    def __init__(self, root: Path, parts: list[Part]) -> None:
        if not (root / ".git").exists():
            raise Failure("a result belongs to a commit, so parts run only in a git clone; --list and --index need none")
        self.root = root
        self.parts = parts
        self.commit = checkout.code_commit(root)
        self.uncommitted = checkout.uncommitted_code(root)
        self.records = records.load(root, parts)
        self.provider = Provider(root)
        self.providing = threading.Lock()
        self.simulations_yield = False

    def is_trial(self, part: Part) -> bool:
        """A trial tests something other than a commit, so it leaves no record."""
        return bool(self.uncommitted) or any(map(is_prebuilt, part.needs))

    def is_done(self, part: Part) -> bool:
        """Whether the part's last run succeeded on this code."""
        runs = self.records[part.name]
        if self.is_trial(part) or not runs or runs[-1].failure:
            return False
        return checkout.are_equal(self.root, runs[-1].commit, self.commit, checkout.CODE)

    def run_all(self, parts: list[Part]) -> list[str]:
        """Returns those that failed. Simulations use the CPU time that other parts leave; benchmarks run last, alone."""
        benchmarks = [part for part in parts if part.is_benchmark]
        checks = [part for part in parts if not part.is_benchmark]
        self.simulations_yield = any(not part.simulation for part in checks)
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            try:
                simulations = {part.name: pool.submit(self.run, part) for part in checks if part.simulation}
                succeeded = {part.name: self.run(part) for part in checks if not part.simulation}
                succeeded |= {name: simulation.result() for name, simulation in simulations.items()}
            except BaseException:
                pool.shutdown(wait=False, cancel_futures=True)
                shell.interrupted.set()
                raise
        succeeded |= {part.name: self.run(part) for part in benchmarks}
        return [part.name for part in parts if not succeeded[part.name]]

    def run(self, part: Part) -> bool:
        log = self.provider.logs / f"{part.name}.log"
        shell.start_log(log)
        print(f"{part.name}: running; output in {log}", flush=True)
        try:
            with self.providing:
                environment = self.provider.provide(part, log)
        except Failure as failure:
            # The command has not run, so the part's earlier result stays.
            report_failure(part, str(failure), log)
            return False

        run = self.execute_and_record(part, environment, log)
        if run.failure:
            report_failure(part, f"{run.failure}. {run.result}", log)
        else:
            verb = "measured" if part.is_benchmark else "passed"
            remark = " (a trial, not recorded)" if self.is_trial(part) else ""
            print(f"{part.name}: {verb} in {run.seconds} s{remark}. {run.result}", flush=True)
        return not run.failure

    def execute_and_record(self, part: Part, environment: dict[str, str], log: Path) -> Run:
        """The part's pages change only together with its record. After a trial or an interruption they are restored."""
        paths = [self.root / page for page in part.pages]
        before = {path: path.read_bytes() if path.exists() else None for path in paths}
        try:
            run = self.execute(part, environment, log)
            if not self.is_trial(part):
                self.require_unchanged_code(part)
        except BaseException:
            restore(before)
            raise
        if self.is_trial(part):
            restore(before)
        else:
            pages.update(self.root, self.parts, (part, run))
        return run

    def require_unchanged_code(self, part: Part) -> None:
        is_same_commit = checkout.are_equal(self.root, self.commit, "HEAD", checkout.CODE)
        if not is_same_commit or checkout.uncommitted_code(self.root):
            raise Failure(f"the code changed during the run, so {part.name} is not recorded; commit, and run it again")

    def execute(self, part: Part, environment: dict[str, str], log: Path) -> Run:
        command = part.command
        minutes = part.minutes
        if part.simulation:
            command, minutes = shell.as_simulation(command, minutes, has_lowest_priority=self.simulations_yield)
        data = self.provider.logs / f"{part.name}.json"
        data.unlink(missing_ok=True)
        written_before = {page: modified(self.root / page) for page in part.pages}
        # The log starts with the output of builds, which is no result.
        offset = log.stat().st_size

        run = Run(self.commit, time.strftime("%Y-%m-%d"), seconds=0, failure="")
        began = time.monotonic()
        ticks = host.ticks()
        try:
            shell.run(command, self.root, environment | {"DATA": str(data)}, log, minutes)
        except Failure as failure:
            run.failure = str(failure)
        run.seconds = round(time.monotonic() - began)
        if part.is_benchmark:
            run.stolen_percent = host.ticks().stolen_percent_since(ticks)
        if stale := [page for page in part.pages if modified(self.root / page) <= written_before[page]]:
            # The output may quote an old page, so no result is taken from it.
            run.failure = run.failure or f"{NOT_WRITTEN} {', '.join(stale)}"
            return run

        text = log.read_bytes()[offset:].decode(errors="replace")
        text = text.replace(str(self.provider.target), "target").replace(f"{self.root}/", "")
        run.result = output.result(part, text)
        if part.section or part.is_benchmark:
            run.tables = output.tables(part, text)
        try:
            if data.exists():
                run.data = json.loads(data.read_text())
            self.verify(part, run, text)
        except (Failure, json.JSONDecodeError) as failure:
            run.failure = run.failure or str(failure)
        return run

    def verify(self, part: Part, run: Run, text: str) -> None:
        """A command that exits with status 0 must also show that it has done its work."""
        for finding in part.result:
            output.check(finding, text)
        if not run.result and not run.data:
            raise Failure("the command gave no result")
        if part.section and not run.tables:
            raise Failure(f"the output has no lines for {part.section}")
