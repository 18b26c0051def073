#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""tutorial.py BUILD: follows Docs/Tutorial.md as printed, in one shell. Only the port of its Redis differs.

`swift build` is replaced by a command that compiles the tutorial's program against the modules in BUILD, the folder of
`make optimised`. That saves compiling Holdfast again. manifests.py tries the real `swift build` with the manual's manifest.
"""

import pathlib
import re
import shlex
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

from check import ROOT
from manifests import ENVIRONMENT
from modulemaps import module_map_flags

PORT = "6390"
BLOCK = re.compile(r"^```(?:swift (\S+)|console)\n(.*?)^```", re.MULTILINE | re.DOTALL)
END = "--- end of the commands ---"


def runs_each_time_once(lines: list[str]) -> bool:
    times = [line.partition(": sends the reminders of ")[2] for line in lines]
    return len(times) >= 2 and all(times) and len(set(times)) == len(times)


def is_taken_over(lines: list[str]) -> bool:
    # The next time can come meanwhile, and bring a further run.
    return lines[:3] == ["A: begins attempt 1", "B: begins attempt 2", "B: has written the invoices"]


# What each block of commands shows. That must hold for the output on the page, and for the real output.
CLAIMS: list[tuple[str, Callable[[list[str]], bool]]] = [
    ("the preparation is silent", lambda lines: not lines),
    ("sales are lost", lambda lines: len(lines) == 1 and lines[0].isdigit() and int(lines[0]) < 200),
    ("no sale is lost", lambda lines: lines == ["200"]),
    ("both workers run the job", lambda lines: sorted(line[0] for line in lines) == list("AABB")),
    ("each time is run once", runs_each_time_once),
    ("B takes over from A", is_taken_over),
    ("each request builds the report", lambda lines: lines == ["100"]),
    ("one request builds the report", lambda lines: lines == ["1"]),
    ("the end is silent", lambda lines: not lines),
]


def read(page: str) -> tuple[str, list[list[str]]]:
    """The page as a shell script, and the printed output of each block of commands."""
    script, printed = "", []
    for path, text in BLOCK.findall(page):
        if path:
            script += f"mkdir -p {pathlib.Path(path).parent}\ncat >{path} <<'END'\n{text}END\n"
            continue
        script += "".join(f"{line[2:]}\n" for line in text.splitlines() if line.startswith("$ ")) + f"echo '{END}'\n"
        printed.append([line for line in text.splitlines() if not line.startswith("$ ")])
    return script, printed


def free_port() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return str(listener.getsockname()[1])


def swift_function(build: pathlib.Path) -> str:
    """Returns a shell function `swift`, which compiles Sources/App to the path that `swift build` would use."""
    linked = shlex.split((build / "HoldfastOptimisedChecks.product/Objects.LinkFileList").read_text(encoding="utf-8"))
    objects = [file for file in linked if "HoldfastOptimisedChecks" not in file]
    compiler = ["swiftc", "-swift-version", "6", "-module-name", "App", "-I", str(build / "Modules"), *module_map_flags(build)]
    command = shlex.join([*compiler, *objects, "-lhiredis", "-lsqlite3", "-o", ".build/debug/App"])
    return f"swift() {{ mkdir -p .build/debug && {command} Sources/App/*.swift; }}\n"


def follow(script: str, build: pathlib.Path) -> tuple[list[list[str]], str]:
    """The real output of each block of commands, and the errors."""
    port = free_port()
    with tempfile.TemporaryDirectory() as package:
        pathlib.Path(package, "tutorial.sh").write_text(swift_function(build) + script.replace(PORT, port), encoding="utf-8")
        command = ["bash", "tutorial.sh"]
        try:
            result = subprocess.run(command, cwd=package, env=ENVIRONMENT, capture_output=True, encoding="utf-8", timeout=1800, check=False)
        finally:
            subprocess.run(["redis-cli", "-p", port, "shutdown"], capture_output=True, check=False)
    return [part.splitlines() for part in result.stdout.split(f"{END}\n")[:-1]], result.stderr


def main() -> None:
    start = time.monotonic()
    script, printed = read((ROOT / "Docs/Tutorial.md").read_text(encoding="utf-8"))
    outputs, errors = follow(script, build=pathlib.Path(sys.argv[1]).resolve())
    for (claim, holds), on_page, real in zip(CLAIMS, printed, outputs, strict=True):
        for origin, lines in (("the page shows", on_page), ("the commands print", real)):
            if not holds(lines):
                sys.exit(f"{errors[-3000:]}tutorial: expected that {claim}, but {origin} {lines}")
    print(f"Docs/Tutorial.md: built and ran in {time.monotonic() - start:.0f} s")


if __name__ == "__main__":
    main()
