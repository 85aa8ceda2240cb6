"""Reads and validates the register. README.md describes its keys."""

import re
import tomllib
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

REGISTER = "tools/prove/register.toml"
TIERS = ("gate", "long", "benchmarks")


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
    version: str = ""

    def __post_init__(self) -> None:
        if self.version and not self.files:
            raise ValueError(f"need {self.name}: a version needs files")


@dataclass(frozen=True)
class Finding:
    """A pattern in a command's output, and the words that report it. The bounds apply to its first capture."""

    pattern: str
    says: str
    at_least: int | None = None
    at_most: int | None = None
    optional: bool = False

    def __post_init__(self) -> None:
        if not isinstance(self.at_least, int | None) or not isinstance(self.at_most, int | None):
            raise TypeError("a bound is a whole number, without quotes")
        # A mistake in the words would otherwise show only at the end of a long run.
        captures = re.compile(self.pattern).groups
        self.says.format(*range(captures), total=0)


@dataclass(frozen=True)
class Part:
    """One claim, and the command that checks or measures it."""

    name: str
    tier: str
    topic: str
    groups: list[str]
    claim: str
    command: str
    minutes: float
    needs: list[Need]
    result: list[Finding]
    limit: str = ""
    pages: list[str] = field(default_factory=list)
    section: str = ""
    section_lines: str = r"^\|"
    simulation: bool = False
    rounded: bool = False

    @property
    def is_benchmark(self) -> bool:
        return self.tier == "benchmarks"


def expand(value: Any, words: dict[str, str]) -> Any:
    """Replaces the placeholders in a string, or in each string of a list."""
    if isinstance(value, list):
        return [expand(item, words) for item in value]
    if not isinstance(value, str):
        return value
    for placeholder, word in words.items():
        value = value.replace(placeholder, word)
    return value.strip()


def parse_part(table: dict[str, Any], each: str, needs: dict[str, Need], topics: dict[str, str]) -> Part:
    words = {"{each}": each, "{size}": str(table.get("size", ""))}
    if isinstance(table.get("each"), dict):
        words["{description}"] = table["each"][each]
    keys = {key: expand(value, words) for key, value in table.items() if key not in ("each", "size", "gate")}
    keys["needs"] = [needs[name] for name in keys.get("needs", [])]
    keys["result"] = [Finding(**finding) for finding in keys.get("result", [])]
    part = Part(topic=topics[keys["groups"][0]], **keys)
    re.compile(part.section_lines)
    if part.tier not in TIERS:
        raise ValueError(f"the tier is {part.tier}; expected one of {', '.join(TIERS)}")
    if part.is_benchmark and any(finding.at_least or finding.at_most for finding in part.result):
        raise ValueError("a benchmark has no goal; its only bound is `at_most = 0`, for a count of errors")
    return part


def parse_variants(table: dict[str, Any], needs: dict[str, Need], topics: dict[str, str]) -> list[Part]:
    """The parts that one table of the register defines."""
    parts = []
    for each in table.get("each", [""]):
        parts.append(parse_part(table, each, needs, topics))
        if "gate" in table:
            short = parse_part(table | table["gate"], each, needs, topics)
            # The short run has its own record and no section, so it never replaces what the long run has shown.
            if short.pages:
                raise ValueError("a part with `gate` cannot have pages: the short run would overwrite them")
            parts.append(replace(short, name=f"{short.name}-gate", tier="gate", groups=[], section=""))
    return parts


def find_root(start: Path) -> Path:
    """The nearest directory that has the register. Git is not asked, because a source archive is no repository."""
    for directory in (start, *start.parents):
        if (directory / REGISTER).exists():
            return directory
    raise Failure(f"{REGISTER} not found; run this command in Synod's source tree")


def load(root: Path) -> list[Part]:
    parts: list[Part] = []
    place = REGISTER
    try:
        tables = tomllib.loads((root / REGISTER).read_text(encoding="utf-8-sig"))
        needs = {name: Need(name, **table) for name, table in tables.get("need", {}).items()}
        for table in tables.get("part", []):
            place = f"{REGISTER}, part {table.get('name')}"
            parts += parse_variants(table, needs, tables["topics"])
    except KeyError as error:
        raise Failure(f"{place}: {error} is not defined") from error
    except (IndexError, OSError, TypeError, ValueError, re.error) as error:
        reason = re.sub(r".*unexpected keyword argument", "unknown key", str(error))
        raise Failure(f"{place}: {reason}") from error
    groups = {group for part in parts for group in part.groups}
    names = [*TIERS, *groups, *(part.name for part in parts)]
    if repeated := {name for name in names if names.count(name) > 1}:
        raise Failure(f"{REGISTER}: names used twice: {', '.join(sorted(repeated))}")
    return parts


def select(parts: list[Part], names: list[str]) -> list[Part]:
    """The parts that these names of parts, groups or tiers select, in the order given."""
    chosen: dict[str, Part] = {}
    for name in names:
        found = {part.name: part for part in parts if name in (part.name, part.tier, *part.groups)}
        if not found:
            raise Failure(f"no part or group is named {name}; see `just prove --list`")
        chosen |= found
    return list(chosen.values())
