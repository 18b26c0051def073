#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Follows Docs/Tutorial.md as printed, in one shell and against a clone of the last commit. Only the port of its Redis differs."""

import pathlib
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

from check import ROOT
from manifests import ENVIRONMENT, PLACEHOLDER, make_clone, manifests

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


def follow(script: str) -> tuple[list[list[str]], str]:
    """The real output of each block of commands, and the errors."""
    [(_, manifest)] = manifests()
    port = free_port()
    with tempfile.TemporaryDirectory() as name:
        package = pathlib.Path(name, "App")
        package.mkdir()
        (package / "Package.swift").write_text(manifest.replace(PLACEHOLDER, make_clone(package.parent)), encoding="utf-8")
        command = ["bash", "-c", script.replace(PORT, port)]
        try:
            result = subprocess.run(command, cwd=package, env=ENVIRONMENT, capture_output=True, encoding="utf-8", timeout=1800, check=False)
        finally:
            subprocess.run(["redis-cli", "-p", port, "shutdown"], capture_output=True, check=False)
    return [part.splitlines() for part in result.stdout.split(f"{END}\n")[:-1]], result.stderr


def main() -> None:
    start = time.monotonic()
    script, printed = read((ROOT / "Docs/Tutorial.md").read_text(encoding="utf-8"))
    outputs, errors = follow(script)
    for (claim, holds), on_page, real in zip(CLAIMS, printed, outputs, strict=True):
        for origin, lines in (("the page shows", on_page), ("the commands print", real)):
            if not holds(lines):
                sys.exit(f"{errors[-3000:]}tutorial: expected that {claim}, but {origin} {lines}")
    print(f"Docs/Tutorial.md: built and ran in {time.monotonic() - start:.0f} s")


if __name__ == "__main__":
    main()
