"""Decides which files can change the result of a part."""

import os
import re
import tomllib
from pathlib import Path

from .register import Part

# No build of the program reads these, so they count only for the parts whose commands name them.
TOOLING = ("prove/", ".ci/", ".github/", "justfile")
# The same, but tests read them. Each has the word that names it.
BESIDE_PROGRAM = {path: path for path in ("packages/", "xtask", "fuzz/", "examples/nodes", "examples/servers")} | {
    "lab/failover/": "synod-failover",
    "lab/tls-features/": "tls-features",
}
# The program's command line, and how it is built.
PROGRAM = ("Cargo.toml", "Cargo.lock", ".cargo/", "rust-toolchain", "cli/Cargo.toml", "cli/src/", "proto/")
TEST_SOURCE = re.compile(r"/tests/.*\.rs$")
SCRIPT = re.compile(r"\bbench/[\w-]+")


def crates_below(root: Path, crate: str) -> set[str]:
    """The directories of a crate and of all that it depends on in this workspace."""
    shared = tomllib.loads((root / "Cargo.toml").read_text())["workspace"]["dependencies"]
    found, waiting = set(), {crate}
    while waiting:
        directory = waiting.pop()
        found.add(directory)
        manifest = tomllib.loads((root / directory / "Cargo.toml").read_text())
        for table in (manifest, *manifest.get("target", {}).values()):
            for name, own in (table.get("dependencies", {}) | table.get("build-dependencies", {})).items():
                base, entry = ("", shared[name]) if "workspace" in own else (directory, own)
                if "path" in entry:
                    waiting |= {os.path.normpath(os.path.join(base, entry["path"]))} - found
    return found


def with_scripts(root: Path, commands: str) -> str:
    """The commands, and the text of the scripts in bench/ that they name, directly or through each other."""
    seen: set[str] = set()
    while new := set(SCRIPT.findall(commands)) - seen:
        seen |= new
        commands += "".join(f" {(root / path).read_text()}" for path in new if (root / path).is_file())
    return commands


def files_of(root: Path, part: Part, files: list[str]) -> list[str]:
    commands = with_scripts(root, " ".join([part.command, *(need.command for need in part.needs)]))
    scripts = set(SCRIPT.findall(commands))
    runs_tests = not part.crate and any(word in commands for word in ("cargo test", "--example"))
    optional = {path: path for path in TOOLING} | ({} if runs_tests else BESIDE_PROGRAM)
    unused = tuple(path for path, word in optional.items() if word not in commands.replace("$TARGET/prove/", ""))
    within = (*PROGRAM, *(f"{crate}/" for crate in crates_below(root, part.crate))) if part.crate else ("",)

    def counts(path: str) -> bool:
        if script := SCRIPT.match(path):
            # Any script may import the modules.
            return script[0] in scripts or (bool(scripts) and path.endswith(".py"))
        return path.startswith(within) and not path.startswith(unused) and (runs_tests or not TEST_SOURCE.search(path))

    return list(filter(counts, files))
