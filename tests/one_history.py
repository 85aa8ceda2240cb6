"""The load and the oracle of `accidents`: every answer of every member must belong to the history that the cluster ends with.

Each write creates a key of its own, so a history is a map from keys to revisions. A linearizable read lists all keys.
"""

import itertools
import math
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from rig import CallError, Member, encode

# Seconds between two calls of one client, and until it gives up a call on loopback.
PAUSE, TIMEOUT = 0.2, 2.0
# Long enough for the files of values.
VALUE_BYTES = 3000

History = dict[str, int]


class Violation(Exception):
    """The cluster has broken a promise."""


@dataclass
class Answer:
    """An acknowledged write with its key, or a read with all keys."""

    kind: str
    member: str
    began: float
    ended: float
    revision: int
    keys: History

    def belongs_to(self, history: History) -> bool:
        if self.kind == "write":
            return self.keys.items() <= history.items()
        return self.keys == {key: revision for key, revision in history.items() if revision <= self.revision}


@dataclass
class Window:
    """A time in which these members cannot know that they are on another history."""

    cause: str
    members: list[str]
    began: float
    ended: float = math.inf

    def covers(self, answer: Answer) -> bool:
        return answer.member in self.members and self.began <= answer.ended and answer.began <= self.ended


def read(member: Member, timeout: float) -> Answer:
    began = time.monotonic()
    found = member.call("kv/range", {"key": encode("k"), "range_end": encode("l"), "keys_only": True}, timeout=timeout)
    keys = {pair["key"]: int(pair["mod_revision"]) for pair in found.get("kvs", [])}
    return Answer("read", member.name, began, time.monotonic(), int(found["header"]["revision"]), keys)


class Oracle:
    """Collects answers from any thread, and judges them whenever the cluster's history is known."""

    def __init__(self, counts: Counter[str], timeout: float = TIMEOUT) -> None:
        self.counts = counts
        self.timeout = timeout
        self.began = self.restored_at = time.monotonic()
        self.numbers = itertools.count()
        self.windows: list[Window] = []
        self.answers: list[Answer] = []
        self.judged = 0
        self.accepted: list[Answer] = []
        self.undone: set[str] = set()

    def write(self, member: Member) -> Answer:
        key, began = encode(f"k{next(self.numbers)}"), time.monotonic()
        header = member.call("kv/put", {"key": key, "value": encode(random.randbytes(VALUE_BYTES))}, timeout=self.timeout)["header"]
        revision = int(header["revision"])
        self.answers.append(answer := Answer("write", member.name, began, time.monotonic(), revision, {key: revision}))
        return answer

    def read(self, member: Member) -> Answer:
        self.answers.append(answer := read(member, self.timeout))
        return answer

    @contextmanager
    def load(self, members: list[Member]) -> Iterator[None]:
        """A writer and a reader at each member, whether it runs or not."""
        is_over = threading.Event()

        def repeat(call: Callable[[Member], Answer], member: Member) -> None:
            while not is_over.wait(random.uniform(0, 2 * PAUSE)):
                with suppress(CallError):
                    call(member)

        threads = [threading.Thread(target=repeat, args=pair) for pair in itertools.product([self.write, self.read], members)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            is_over.set()
            for thread in threads:
                thread.join()

    def open_window(self, cause: str, members: list[Member]) -> None:
        self.windows.append(Window(cause, [member.name for member in members], time.monotonic()))
        self.counts[f"window, {cause}: opened"] += 1

    def close_windows(self, after: float) -> None:
        for window in self.windows:
            window.ended = min(window.ended, time.monotonic() + after)

    def restore(self, revision: int) -> None:
        """The operator gives up everything after this revision, and it must not return."""
        self.restored_at = time.monotonic()
        self.undone |= {key for answer in self.accepted for key, written in answer.keys.items() if written > revision}
        self.accepted = [answer for answer in self.accepted if answer.revision <= revision]

    def judge(self, member: Member) -> None:
        """Compares all answers so far with this member's history."""
        count = len(self.answers)
        history = read(member, self.timeout).keys
        new = [answer for answer in self.answers[self.judged : count] if answer.began >= self.restored_at]
        answers, self.accepted, self.judged = self.accepted + new, [], count
        self.counts.update(f"judged: {answer.kind}s" for answer in new)
        matching = [answer for answer in answers if answer.belongs_to(history)]
        wrong: dict[str, list[float]] = {}
        for answer in answers:
            if not answer.belongs_to(history):
                fault = "acknowledged writes lost" if answer.kind == "write" else "reads of another history"
            elif any(other.ended < answer.began and other.revision > answer.revision for other in matching):
                fault = f"stale {answer.kind}s"
            else:
                self.accepted.append(answer)
                continue
            if window := next((window for window in self.windows if window.covers(answer)), None):
                self.counts[f"window, {window.cause}: {fault}"] += 1
            else:
                wrong.setdefault(f"{fault} at {answer.member}", []).append(answer.ended - self.began)
        faults = [f"{len(times)} {what}, from {min(times):.1f} to {max(times):.1f} s" for what, times in wrong.items()]
        if returned := self.undone & history.keys():
            faults.append(f"{len(returned)} writes are back that a restore had undone")
        if faults:
            raise Violation("; ".join(faults))
