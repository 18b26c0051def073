#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Times each feature through the library, the command and HTTP, on private servers of each store.

A row has medians of interleaved rounds: calls a second, the µs of processor time for a call in the client and in the servers,
and the ratio of its rate to that of its floor. Over HTTP, `holdfast serve` is the client. HOLDFAST_STORE names a store of your own instead.
"""

import argparse
import contextlib
import json
import os
import pathlib
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from typing import NamedTuple

from statements import run
from stores import Store, free_port, private_stores, processor_seconds, running

HTTP_LOAD = pathlib.Path(__file__).resolve().parents[1] / "Tests/Traits/Server/Server/Load/holdfast.lua"
# Marks the rows of another commit.
OTHER = " (other)"


class Work(NamedTuple):
    """What one round of a row has done."""

    calls: float
    seconds: float
    client_seconds: float = 0


class Row(NamedTuple):
    name: str
    tasks: int
    # Returns None if the store refuses the feature.
    measure: Callable[[float], Work | None]
    # The name of a row with as many tasks, and how many of its calls one call of this row needs at least.
    floor: tuple[str, int] | None = None


def bare_rows(store: Store) -> Iterator[Row]:
    """The cheapest write of the store, by its own tool."""
    if not (command := store.bare_command):
        return
    for tasks in (1, 32):

        def measure(seconds: float, tasks: int = tasks) -> Work:
            return Work(command(tasks, seconds), 1)

        yield Row("bare command", tasks, measure)


def library_rows(stack: contextlib.ExitStack, program: str, store: Store, suffix: str = "") -> Iterator[Row]:
    calls = stack.enter_context(subprocess.Popen([program, *store.urls], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1))

    def answer() -> str:
        return (calls.stdout and calls.stdout.readline()) or sys.exit(f"{program} has ended")

    for case in json.loads(answer()):
        floor = None
        if other := case["floor"].get("case"):
            floor = (other["name"] + suffix, 1)
        elif commands := case["floor"].get("commands"):
            floor = ("bare command", commands["count"])
        for tasks in case["taskCounts"]:

            def measure(seconds: float, tasks: int = tasks, name: str = case["name"]) -> Work | None:
                before = processor_seconds(calls.pid)
                print(tasks, seconds, name, file=calls.stdin)
                words = answer().split()
                return Work(int(words[0]), float(words[1]), processor_seconds(calls.pid) - before) if len(words) == 2 else None

            yield Row(case["name"] + suffix, tasks, measure, floor)


def command_rows(program: str, store: Store, folder: str) -> Iterator[Row]:
    def row(name: str, *command: str, items: int = 1) -> Row:
        def measure(seconds: float) -> Work:
            start, before, count = time.monotonic(), sum(os.times()[2:4]), 0
            while count == 0 or time.monotonic() < start + seconds:
                subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=os.environ | store.variables, check=True)
                count += items
            return Work(count, time.monotonic() - start, sum(os.times()[2:4]) - before)

        return Row(name, 1, measure, None if name == "flock" else ("flock", 1) if items == 1 else ("bare command", 1))

    lines = pathlib.Path(folder, "warm.jsonl")
    lines.write_text("".join(json.dumps({"key": key, "value": {"name": f"article {key}"}, "ttl": 60}) + "\n" for key in range(5000)))
    yield row("flock", "flock", f"{folder}/flock", "true")
    yield row("holdfast run", program, "run", "bench", "--", "true")
    yield row("holdfast why", program, "why", "bench")
    yield row("holdfast cache set", program, "cache", "set", "bench", "key", "1", "--ttl", "1h")
    yield row("holdfast cache get", program, "cache", "get", "bench", "key")
    yield row("holdfast cache warm, each of 5000", program, "cache", "warm", "warmed", str(lines), items=5000)


def http_rows(stack: contextlib.ExitStack, program: str, store: Store) -> Iterator[Row]:
    address = f"127.0.0.1:{free_port()}"
    pid = stack.enter_context(running(program, "--listen", address, variables=store.variables))
    for _ in range(300):
        with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{address}/readyz"):
            break
        time.sleep(0.1)

    def row(name: str, tasks: int, path: str, requests: int = 1) -> Row:
        def measure(seconds: float) -> Work:
            duration, before = max(1, round(seconds)), processor_seconds(pid)
            script = [] if path else ["-s", str(HTTP_LOAD)]
            # The script releases a lock long after it was granted, whichever connection sends that.
            command = ["env", f"DISTANCE={1 if tasks == 1 else 4 * tasks}", "wrk", "-t1", f"-c{tasks}", f"-d{duration}s", *script]
            report = run(*command, f"http://{address}{path}")
            if "Non-2xx" in report:
                sys.exit(f"{name}: {report}")
            return Work(int(re.findall(r"(\d+) requests in", report)[0]) / requests, duration, processor_seconds(pid) - before)

        return Row(name, tasks, measure, None if path == "/livez" else ("HTTP liveness", requests))

    for tasks in (1, 32):
        yield row("HTTP liveness", tasks, "/livez")
        yield row("HTTP lock", tasks, "", requests=2)
        yield row("HTTP why", tasks, "/v1/locks/why?name=bench")
        yield row("HTTP list of locks", tasks, "/v1/locks?pattern=bench*")


def sample(row: Row, store: Store, seconds: float) -> tuple[float, float, float] | None:
    """Returns the rate, and the µs for a call in the client and in the servers."""
    before = sum(map(processor_seconds, store.pids))
    if not (work := row.measure(seconds)):
        return None
    in_servers = sum(map(processor_seconds, store.pids)) - before
    return work.calls / work.seconds, 1e6 * work.client_seconds / work.calls, 1e6 * in_servers / work.calls


def report(rows: list[Row], store: Store, options: argparse.Namespace) -> None:
    chosen = [row for row in rows if re.search(options.only, f"{store.name}: {row.name.removesuffix(OTHER)} x{row.tasks}")]
    floors = {(row.floor[0], row.tasks) for row in chosen if row.floor}
    rows = [row for row in rows if row in chosen or (row.name, row.tasks) in floors]
    # The first call installs tables and fills caches.
    rows = [row for row in rows if row.name == "bare command" or row.measure(0)]
    rounds = [[sample(row, store, options.seconds) or (0, 0, 0) for row in rows] for _ in range(options.rounds)]
    medians = {
        (row.name, row.tasks): [statistics.median(figures) for figures in zip(*samples, strict=True)]
        for row, samples in zip(rows, zip(*rounds, strict=True), strict=True)
    }
    if rows:
        print(f"\n{store.name:42}{'a second':>12}{'client µs':>12}{'server µs':>12}  of its floor")
    for row in rows:
        rate, client, server = medians[row.name, row.tasks]
        line = f"{f'{row.name} x{row.tasks}':42}{rate:12,.0f}"
        if row.name != "bare command":
            line += f"{client:12,.2f}{server:12,.2f}"
        if row.floor and (floor := medians.get((row.floor[0], row.tasks))):
            line += f"  {rate * row.floor[1] / floor[0]:.2f} of {f'{row.floor[1]} x ' if row.floor[1] > 1 else ''}{row.floor[0]}"
        print(line, flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("calls", help="the program Calls, optimised")
    parser.add_argument("--command", help="an optimised holdfast; HTTP is timed if holdfast-serve lies beside it")
    parser.add_argument("--beside", help="Calls of another commit, whose rows get the suffix (other)")
    parser.add_argument("--only", default="", help="a regular expression for 'STORE: NAME xTASKS', such as 'Redis: .*lock x32'")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=0.5)
    options = parser.parse_args()
    server = options.command and shutil.which(f"{options.command}-serve")
    own = os.environ.get("HOLDFAST_STORE")
    with contextlib.nullcontext([Store("your store", [own])]) if own else private_stores() as stores:
        for store in stores:
            with contextlib.ExitStack() as stack:
                rows = [*bare_rows(store), *library_rows(stack, options.calls, store)]
                if options.beside:
                    others = list(library_rows(stack, options.beside, store, suffix=OTHER))
                    rows = sorted(rows + others, key=lambda row: (row.name.removesuffix(OTHER), row.tasks))
                if options.command and store.urls != ["memory:"]:
                    rows += command_rows(options.command, store, stack.enter_context(tempfile.TemporaryDirectory()))
                    rows += http_rows(stack, server, store) if server else []
                report(rows, store, options)


if __name__ == "__main__":
    main()
