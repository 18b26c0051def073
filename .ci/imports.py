#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Checks what modules import, and what the folders of the cache name, against the map in Docs/Internals/Architecture.md.

Each finding is one line: file:line: rule.
"""

import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
# An area imports only the areas before it.
AREAS = ["C", "Base", "Clients", "Locks", "Cache", "Values", "Integrations", "Server", "Tool"]
# In Locks and Cache, all modules but these are stores, tiers and buses, which do not import each other.
ENGINES = {"Holdfast", "HoldfastKeyValue", "HoldfastRequestClient"}
ENGINES |= {"HoldfastEviction", "HoldfastTiers", "HoldfastCache", "HoldfastRuntime", "HoldfastQuorumTable", "HoldfastOperators"}
# The tier for Python takes a RedisCacheConnection.
EXCEPTIONS = {("HoldfastPython", "HoldfastRedisCache")}
# They make stores and tiers from a URL.
KITS = {"HoldfastKit", "HoldfastPostgresKit"}
TESTING = ["HoldfastTesting", "HoldfastContracts"]
C_LIBRARIES = {"Glibc", "Musl", "Darwin"}
IMPORT = re.compile(r"\s*(?:@\w+(?:\(\w+\))? )*(?:\w+ )?import (?:(?:struct|class|enum|protocol|func|var|let|typealias) )?(\w+)")
CACHE = ROOT / "Sources" / "Cache" / "HoldfastCache"
DECLARATION = re.compile(r"(?m)^(?:(?:@\w+|public|package|final|indirect) )*(?:class|struct|enum|protocol|actor|typealias) (\w+)")
AREA_OF = {folder.name: area for area in AREAS for folder in (ROOT / "Sources" / area).iterdir() if folder.is_dir()}


def arrow_problem(module: str, imported: str) -> str | None:
    """Why a module must not import another one."""
    if imported in TESTING and module not in TESTING:
        return f"only tests import {imported}"
    if module not in AREA_OF or imported not in AREA_OF:
        return None
    area, other = AREA_OF[module], AREA_OF[imported]
    if AREAS.index(other) > AREAS.index(area):
        return f"the area {area} must not import {imported} of the area {other}"
    is_store_or_tier = other in ("Locks", "Cache") and imported not in ENGINES
    if is_store_or_tier and area != "Tool" and module not in KITS and (module, imported) not in EXCEPTIONS:
        return f"{module} must not import the store or tier {imported}"
    if module == "HoldfastCore":
        return "HoldfastCore imports no other module of Holdfast"
    return None


def line_problem(module: str | None, line: str, previous: str) -> str | None:
    """What is wrong with a line of a module, or of the tests if there is no module."""
    if module != "HoldfastSystem" and re.match(r"[^/\"]*\b(Glibc|Musl|Darwin)\.[a-z]", line):
        return "only HoldfastSystem names the C library"
    if not (found := IMPORT.match(line)):
        return None
    imported = found[1]
    if imported in C_LIBRARIES and module != "HoldfastSystem":
        return f"import HoldfastSystem instead of {imported}"
    if imported == "FoundationEssentials" and module not in (None, "HoldfastSystem"):
        return "import HoldfastSystem instead of FoundationEssentials"
    if imported == "FoundationEssentials" and "canImport(FoundationEssentials)" not in previous:
        return "macOS has no FoundationEssentials; import it under #if canImport(FoundationEssentials)"
    if imported == "HoldfastSystem" and "@_exported" in line:
        return f"{imported} is internal, and must not be exported"
    return arrow_problem(module, imported) if module else None


def code_of(file: pathlib.Path) -> str:
    """A file without its comments and simple strings."""
    return re.sub(r'//.*|"(?:[^"\\\n]|\\[^(])*"', "", file.read_text(encoding="utf-8"))


def folder_findings() -> list[str]:
    """Where a folder of HoldfastCache names a type of a later one; the order is that of the table in Docs/Internals/Architecture.md."""
    section = (ROOT / "Docs" / "Internals" / "Architecture.md").read_text(encoding="utf-8").split("## Folders of the cache")[1].split("\n## ")[0]
    order = ["" if name == "*.swift" else name.rstrip("/") for name in re.findall(r"(?m)^\| `(\w+/|\*\.swift)`", section)]
    files = {file: code_of(file) for file in sorted(CACHE.rglob("*.swift"))}
    folders = {file: "" if file.parent == CACHE else file.relative_to(CACHE).parts[0] for file in files}
    if unknown := sorted(set(folders.values()) ^ set(order)):
        return [f"Docs/Internals/Architecture.md:1: the folders of the cache and their table differ in {', '.join(unknown)}"]
    homes = {name: folders[file] for file, code in files.items() for name in DECLARATION.findall(code)}
    return [
        f"{file.relative_to(ROOT)}:{number}: {folders[file]}/ must not name {name}, which comes later in Docs/Internals/Architecture.md"
        for file, code in files.items()
        if folders[file]
        for number, line in enumerate(code.split("\n"), start=1)
        for name in re.findall(r"(?<![.\w])[A-Z]\w+", line)
        if name in homes and order.index(homes[name]) > order.index(folders[file])
    ]


def main() -> int:
    findings = [
        f"Sources/{path.name}:1: a module belongs in one of the areas {', '.join(AREAS)}"
        for path in (ROOT / "Sources").iterdir()
        if path.is_dir() and path.name not in [*AREAS, *TESTING]
    ]
    findings += [f"{path.relative_to(ROOT)}:1: a file belongs in a module" for path in ROOT.glob("Sources/*/*.swift") if path.parent.name in AREAS]
    findings += folder_findings()
    for kind in ("Unit", "Integration", "Traits", "Faults"):
        findings += [
            f"Tests/{kind}/{path.name}:1: tests belong in a folder with the name of an area"
            for path in (ROOT / "Tests" / kind).iterdir()
            if any(path.rglob("*.swift")) and path.name not in AREAS
        ]
    for file in sorted([*ROOT.glob("Sources/**/*.swift"), *ROOT.glob("Tests/**/*.swift")]):
        path = file.relative_to(ROOT)
        module = None if path.parts[0] == "Tests" else path.parts[2 if path.parts[1] in AREAS else 1]
        lines = file.read_text(encoding="utf-8").split("\n")
        for number, (previous, line) in enumerate(zip(["", *lines], lines, strict=False), start=1):
            if problem := line_problem(module, line, previous):
                findings.append(f"{path}:{number}: {problem}")
    print("".join(f"{finding}\n" for finding in findings), end="")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
