#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""without-traits.py BUILD: type-checks the modules that would compile differently without the optional traits.

BUILD is a folder such as .build/debug. It has the modules of a build with all traits, and the plan of a build with
fewer. A module is checked if it has an `#if` for a trait that the plan lacks, or depends on such a module.
"""

import concurrent.futures
import graphlib
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parents[1]
TRAITS = set(re.findall(r'\.trait\(name: "(\w+)"', (ROOT / "Package.swift").read_text(encoding="utf-8")))
CONDITION = re.compile(r"^ *#(?:if|elseif) (.*)", re.MULTILINE)
# These options of SwiftPM's plan write files or choose incremental compilation. The numbers count their arguments.
DROPPED = {"-incremental": 0, "-enable-batch-mode": 0, "-parseable-output": 0, "-serialize-diagnostics": 0, "-index-store-path": 1}
DROPPED |= {"-emit-objc-header": 0, "-emit-objc-header-path": 1}

Command = dict[str, Any]


def dependencies(command: Command) -> set[str]:
    return {pathlib.Path(node["name"]).stem for node in command["inputs"] if node["name"].endswith(".swiftmodule")}


def uses_missing_trait(command: Command) -> bool:
    missing = {trait for trait in TRAITS if f"-D{trait}" not in command["otherArguments"]}
    files = [file for file in map(pathlib.Path, command["sources"]) if file.is_relative_to(ROOT)]
    conditions = " ".join(condition for file in files for condition in CONDITION.findall(file.read_text(encoding="utf-8")))
    return not missing.isdisjoint(re.findall(r"\w+", conditions))


def compile_module(command: Command, modules: pathlib.Path, *action: str) -> None:
    options = list(command["otherArguments"])
    for option, arguments in DROPPED.items():
        while option in options:
            del options[options.index(option) : options.index(option) + 1 + arguments]
    compiler = [command["executable"], "-module-name", command["moduleName"], "-wmo", "-I", modules]
    if subprocess.run([*compiler, *options, *action, *command["sources"]], check=False).returncode:
        sys.exit(f"without-traits: {command['moduleName']} does not compile without the optional traits")


def main() -> None:
    build = pathlib.Path(sys.argv[1]).resolve()
    plan = json.loads((build / "description.json").read_text(encoding="utf-8"))["swiftCommands"].values()
    commands = {command["moduleName"]: command for command in plan if pathlib.Path(command["importPath"]).name == "Modules"}
    graph = {name: dependencies(command) & commands.keys() for name, command in commands.items()}
    affected: list[str] = []
    for name in graphlib.TopologicalSorter(graph).static_order():
        if not name.startswith("holdfastPackage") and (graph[name].intersection(affected) or uses_missing_trait(commands[name])):
            affected.append(name)
    with tempfile.TemporaryDirectory() as folder, concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        # Only the plan's modules can be imported.
        modules = pathlib.Path(folder)
        for name in commands.keys() - affected:
            (modules / f"{name}.swiftmodule").symlink_to(build / "Modules" / f"{name}.swiftmodule")
        checks = []
        for name in affected:
            checks.append(pool.submit(compile_module, commands[name], modules, "-typecheck"))
            if any(name in graph[other] for other in affected):
                declarations = ["-emit-module", "-Xfrontend", "-experimental-skip-all-function-bodies"]
                compile_module(commands[name], modules, *declarations, "-o", f"{modules}/{name}.swiftmodule")
        for check in checks:
            check.result()
    print(f"without-traits: {len(affected)} modules compile without the optional traits")


if __name__ == "__main__":
    main()
