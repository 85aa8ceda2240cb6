"""Runs parts, and decides whether each has passed."""

import os
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from pathlib import Path

from . import host, index, output, records, shell
from .checkout import Checkout
from .needs import Provider, is_prebuilt
from .records import Record
from .register import Failure, Part


@contextmanager
def restored(pages: list[Path]) -> Iterator[None]:
    saved = {page: page.read_bytes() for page in pages if page.exists()}
    try:
        yield
    finally:
        for page in pages:
            if page in saved:
                page.write_bytes(saved[page])
            else:
                page.unlink(missing_ok=True)


def modified(page: Path) -> int:
    return page.stat().st_mtime_ns if page.exists() else 0


def is_trial(part: Part) -> bool:
    return any(map(is_prebuilt, part.needs))


class Runner:
    """One run, on the code as it was at the start: builds are not repeated."""

    def __init__(self, root: Path, parts: list[Part]) -> None:
        self.root = root
        self.parts = parts
        self.checkout = Checkout(root)
        self.provider = Provider(root)
        self.providing = threading.Lock()

    def has_passed(self, part: Part) -> bool:
        return not is_trial(part) and records.status(part, records.load(self.root), self.checkout) == "passed"

    def run_all(self, parts: list[Part]) -> list[str]:
        """Returns those that failed. Simulations use the CPU time that other parts leave; benchmarks run last, alone."""
        benchmarks = [part for part in parts if part.is_benchmark]
        others = [part for part in parts if part not in benchmarks]
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            try:
                simulations = {part.name: pool.submit(self.run, part) for part in others if part.crate}
                passed = {part.name: self.run(part) for part in others if not part.crate}
                passed |= {name: simulation.result() for name, simulation in simulations.items()}
            except BaseException:
                pool.shutdown(wait=False, cancel_futures=True)
                shell.interrupted.set()
                raise
        passed |= {part.name: self.run(part) for part in benchmarks}
        return [part.name for part in parts if not passed[part.name]]

    def run(self, part: Part) -> bool:
        log = self.provider.logs / f"{part.name}.log"
        shell.start_log(log)
        print(f"{part.name}: running; output in {log}", flush=True)
        record = Record(self.checkout.commit, self.checkout.fingerprint(part))
        if not is_trial(part) and records.status(part, records.load(self.root), self.checkout) in ("passed", "lacks a page"):
            # The command rewrites the pages, so the earlier result must not outlast an interruption.
            index.update(self.root, self.parts, {part.name: replace(record, failure="the run has not finished")})
        with restored([self.root / page for page in part.outputs]) if is_trial(part) else nullcontext():
            try:
                self.check(part, log, record)
            except Failure as failure:
                record.failure = str(failure)
                for line in log.read_text(errors="replace").splitlines()[-15:]:
                    print(f"    {line}")
        outcome = f"FAILED: {record.failure}" if record.failure else f"passed in {record.seconds} s"
        print(": ".join(filter(None, [part.name, outcome, record.misses, record.result])), flush=True)
        if is_trial(part):
            print(f"{part.name}: not recorded, because a prebuilt program was used", flush=True)
        elif Checkout(self.root).fingerprint(part) != record.fingerprint:
            raise Failure(f"the code changed during the run, so {part.name} is not recorded; run it again")
        else:
            index.update(self.root, self.parts, {part.name: record})
        return not record.failure

    def check(self, part: Part, log: Path, record: Record) -> None:
        with self.providing:
            environment = self.provider.provide(part, log)
        command, minutes = shell.on_spare_cpu(part.command, part.minutes) if part.crate else (part.command, part.minutes)
        before = {page: modified(self.root / page) for page in part.pages}
        # The output of builds is no result.
        offset = log.stat().st_size
        began, ticks = time.monotonic(), host.ticks()
        try:
            shell.run(command, self.root, environment, log, minutes)
        finally:
            text = log.read_bytes()[offset:].decode(errors="replace")
            text = text.replace(str(self.provider.target), "target").replace(f"{self.root}/", "")
            record.seconds = round(time.monotonic() - began)
            if part.is_benchmark:
                record.stolen_percent = host.ticks().stolen_percent_since(ticks)
            record.result = output.result(part, text)
        if not record.result:
            raise Failure("the output has no result")
        if stale := [page for page in part.pages if modified(self.root / page) <= before[page]]:
            raise Failure(f"the command did not write {', '.join(stale)}")
        if part.section:
            path = self.root / part.section
            path.write_text(output.with_section(part, path.read_text(), text))
        record.misses = "; ".join(miss for goal in part.goals for miss in output.check(goal, text))
