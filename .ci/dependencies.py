#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Checks what each target of Package.swift compiles.

A target must depend on every module of this package that it imports. A full build hides a missing dependency, and
then `make unit FILTER=…` fails. Some targets also promise not to compile certain modules.
"""

import json
import os
import pathlib
import re
import subprocess
import sys
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parents[1]
IMPORT = re.compile(r"^(?:@\w+ )*(?:\w+ )?import (\w+)$", re.MULTILINE)
# Modules that a target must not compile with any traits.
FORBIDDEN = {
    "HoldfastKit": {"HoldfastViews"},
    "HoldfastVapor": {"HoldfastViews"},
    "HoldfastPostgresKit": {"HoldfastViews", "NIOCore", "NIOPosix"},
    "HoldfastTesting": {"HoldfastCache", "HoldfastContracts"},
    "CoreUnitTests": {"HoldfastCache", "HoldfastContracts", "GRDB", "Crypto", "NIOSSL"},
    "EngineUnitTests": {"HoldfastCache", "HoldfastContracts", "GRDB", "Crypto", "NIOSSL"},
}


def compiled(module: str, targets: dict[str, Any]) -> set[str]:
    """Returns a module and its transitive dependencies, including the products of other packages."""
    found, waiting = set[str](), [module]
    while waiting:
        name = waiting.pop()
        if name not in found:
            found.add(name)
            waiting += [fields[0] for dependency in targets.get(name, {}).get("dependencies", []) for fields in dependency.values()]
    return found


def imported(target: dict[str, Any]) -> set[str]:
    folder = ROOT / target.get("path", f"Sources/{target['name']}")
    excluded = {folder / path for path in target["exclude"]}
    files = [file for file in folder.rglob("*.swift") if excluded.isdisjoint(file.parents)]
    return {name for file in files for name in IMPORT.findall(file.read_text(encoding="utf-8"))}


def main() -> int:
    environment = os.environ | {"HOLDFAST_TESTS": "", "HOLDFAST_ONLY": ""}
    manifest = subprocess.check_output(["swift", "package", "dump-package"], cwd=ROOT, env=environment)
    targets = {target["name"]: target for target in json.loads(manifest)["targets"]}
    findings = [
        f"{name} imports {module}, but does not depend on it"
        for name, target in targets.items()
        for module in sorted(imported(target).intersection(targets) - compiled(name, targets))
    ]
    findings += [f"{name} must not compile {module}" for name, modules in FORBIDDEN.items() for module in sorted(modules & compiled(name, targets))]
    findings += [f"{name} is gone; update .ci/dependencies.py" for name in FORBIDDEN if name not in targets]
    print("".join(f"Package.swift:1: {finding}\n" for finding in findings), end="")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
