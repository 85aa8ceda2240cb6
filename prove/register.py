"""Reads and validates the register. README.md describes its keys."""

import re
import tomllib
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

REGISTER = "prove/register.toml"


class Failure(Exception):
    """Why a part or the whole run has failed, as a message for the user."""


@dataclass(frozen=True)
class Need:
    """Something that parts require: packages, a build, or programs that the user supplies."""

    name: str
    debian: list[str] = field(default_factory=list)
    conda: list[str] = field(default_factory=list)
    command: str = ""
    variable: str = ""
    path: str = ""
    files: list[str] = field(default_factory=list)
    help: str = ""
    # It reaches the fingerprints through `help`, which must name it.
    version: str = field(default="", repr=False)

    def __post_init__(self) -> None:
        if self.version and not (self.files and self.version in self.help):
            raise ValueError(f"need {self.name}: a version needs files, and a help that names it")


@dataclass(frozen=True)
class Goal:
    """Bounds for every number that a pattern captures in the output."""

    what: str
    pattern: str
    at_least: float | None = None
    at_most: float | None = None
    # For a speed goal that is known to be missed: the worst figure that does not fail the part.
    tolerated: float | None = None

    def __str__(self) -> str:
        bounds = [("at least", self.at_least), ("at most", self.at_most)]
        return f"{self.what}: " + " and ".join(f"{word} {bound:g}" for word, bound in bounds if bound is not None)


@dataclass(frozen=True)
class Part:
    """One claim, and the command that checks it."""

    name: str
    groups: list[str]
    claim: str
    command: str
    minutes: float
    result: str
    needs: list[Need]
    goals: list[Goal]
    limit: str = ""
    pages: list[str] = field(default_factory=list)
    section: str = ""
    section_lines: str = r"^\|"
    ci_turn: int = 0
    crate: str = ""

    @property
    def is_benchmark(self) -> bool:
        return "benchmarks" in self.groups

    @property
    def outputs(self) -> list[str]:
        return self.pages + ([self.section] if self.section else [])


def expand(value: Any, each: str) -> Any:
    if isinstance(value, list):
        return [expand(item, each) for item in value]
    return value.replace("{each}", each).strip() if isinstance(value, str) else value


def parse_part(table: dict[str, Any], needs: dict[str, Need]) -> Part:
    if unknown := set(table.get("needs", [])) - set(needs):
        raise ValueError(f"unknown needs: {', '.join(sorted(unknown))}")
    table["needs"] = [needs[name] for name in table.get("needs", [])]
    table["goals"] = [Goal(**goal) for goal in table.get("goals", [])]
    part = Part(**table)
    re.compile(part.section_lines)
    if not part.groups or re.compile(part.result).groups > 1:
        raise ValueError("a part needs a group, and a result with at most one capture")
    for goal in part.goals:
        if re.compile(goal.pattern).groups != 1 or (goal.at_least is None and goal.at_most is None):
            raise ValueError("a goal needs a bound, and a pattern with one capture")
        if not all(isinstance(bound, int | float | None) for bound in (goal.at_least, goal.at_most, goal.tolerated)):
            raise ValueError("the bounds of a goal are numbers, without quotes")
        if goal.tolerated is not None and not (part.limit and part.is_benchmark):
            raise ValueError("only a benchmark may tolerate a missed goal, and its limit must give the cause")
    return part


def load(root: Path) -> list[Part]:
    parts: list[Part] = []
    place = REGISTER
    try:
        tables = tomllib.loads((root / REGISTER).read_text(encoding="utf-8-sig"))
        needs = {name: Need(name, **table) for name, table in tables.get("need", {}).items()}
        for table in tables.get("part", []):
            place = f"{REGISTER}, part {table.get('name')}"
            for each in table.pop("each", [""]):
                parts.append(parse_part({key: expand(value, each) for key, value in table.items()}, needs))
    except (OSError, TypeError, ValueError, re.error) as error:
        reason = re.sub(r".*unexpected keyword argument", "unknown key", str(error))
        raise Failure(f"{place}: {reason}") from error
    names = [part.name for part in parts] + list({group for part in parts for group in part.groups})
    if repeated := {name for name in names if names.count(name) > 1}:
        raise Failure(f"{REGISTER}: names used twice: {', '.join(sorted(repeated))}")
    return parts


def select(parts: list[Part], names: list[str]) -> list[Part]:
    """The parts of these names or groups, in the order given; all without a name."""
    chosen: dict[str, Part] = {}
    for name in names:
        found = {part.name: part for part in parts if name in (part.name, *part.groups)}
        if not found:
            raise Failure(f"no part or group is named {name}; see `just prove --list`")
        chosen |= found
    return list(chosen.values()) or parts
