#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Holds the lines of Swift that each kit compiles to the figures in kits.txt, so that growth is a decision.

kits.py [--write]: --write records the present lines, rounded up to a hundred. Comments and blank lines do not count.
"""

import json
import pathlib
import subprocess
import sys
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parents[1]
RECORD = ROOT / ".ci" / "kits.txt"
# The name of each kit, its module, and the traits that a user turns on.
KITS = {
    "HoldfastPostgresKit": ("HoldfastPostgresKit", set[str]()),
    "HoldfastVapor": ("HoldfastVapor", {"Vapor"}),
    "HoldfastKit": ("HoldfastKit", set[str]()),
    "HoldfastKit+Postgres": ("HoldfastKit", {"Postgres"}),
}
# How far a kit may shrink before its figure has to follow.
SLACK = 500


def compiled(module: str, traits: set[str], targets: dict[str, Any]) -> set[str]:
    """A module and all that it depends on, with the products of other packages."""
    found, waiting = set[str](), [module]
    while waiting:
        name = waiting.pop()
        if name in found:
            continue
        found.add(name)
        for dependency in targets.get(name, {}).get("dependencies", []):
            [fields] = dependency.values()
            needed = (fields[-1] or {}).get("traits")
            if not needed or traits.intersection(needed):
                waiting.append(fields[0])
    return found


def lines_of(folder: pathlib.Path) -> int:
    lines = (line.strip() for file in folder.rglob("*.swift") for line in file.read_text(encoding="utf-8").split("\n"))
    return sum(1 for line in lines if line and not line.startswith("//"))


def main() -> int:
    manifest = subprocess.run(["swift", "package", "dump-package"], cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout
    targets = {target["name"]: target for target in json.loads(manifest)["targets"] if target.get("path", "").startswith("Sources/")}
    modules = {kit: compiled(module, traits, targets) for kit, (module, traits) in KITS.items()}
    lines = {kit: sum(lines_of(ROOT / targets[name]["path"]) for name in names if name in targets) for kit, names in modules.items()}
    if "--write" in sys.argv:
        RECORD.write_text("".join(f"{kit} {(count + 99) // 100 * 100}\n" for kit, count in lines.items()), encoding="utf-8")
    recorded = {kit: int(count) for kit, count in (line.split() for line in RECORD.read_text(encoding="utf-8").splitlines())}
    findings = [
        f"{kit} compiles {count} lines, and its figure is {recorded[kit]}; if that is meant, run .ci/kits.py --write"
        for kit, count in lines.items()
        if not recorded[kit] - SLACK <= count <= recorded[kit]
    ]
    findings += [f"{kit} must not compile HoldfastViews" for kit, names in modules.items() if "HoldfastViews" in names]
    if any(name.startswith("NIO") for name in modules["HoldfastPostgresKit"]):
        findings.append("HoldfastPostgresKit must not compile SwiftNIO")
    print("".join(f".ci/kits.txt:1: {finding}\n" for finding in findings), end="")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
