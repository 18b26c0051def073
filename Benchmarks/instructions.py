#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Counts the instructions and allocations of locks, hits, writes and misses, and fails at 5 % more than instructions.json has.

The counts are those of the client without the kernel, and vary far less than rates. They hold for one compiler and architecture.
The last rows are the statements that PostgreSQL gets for 100 cold misses of one process, alone and beside nine idle ones.
"""

import argparse
import json
import os
import pathlib
import re
import statistics
import subprocess
import sys
import tempfile

from statements import per_hundred_misses
from stores import await_port, free_port, redis_on

BASELINE = pathlib.Path(__file__).with_suffix(".json")
TOLERANCE = 1.05
# With a random seed, the collisions in a small dictionary change the count of a batch by up to 15 %.
VALGRIND = ["env", "SWIFT_DETERMINISTIC_HASHING=1", "valgrind", "--fair-sched=yes"]
# The tool of valgrind that counts, and where its summary has the number.
COUNTERS = {
    "instructions": (["--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null"], r"I +refs: +([\d,]+)"),
    "allocations": (["--tool=memcheck", "--undef-value-errors=no", "--leak-check=no", "--keep-stacktraces=none"], r"([\d,]+) allocs"),
}
# A cache takes a thread that keeps changing its processor for several readers, and then records only a sample of its hits.
ONE_PROCESSOR = ["taskset", "--cpu-list", str(max(os.sched_getaffinity(0)))]
# A row is the median of so many rounds. SQLite removes ended requests at random, and the client of Redis has periodic work.
ROUNDS = {"memory": 1, "SQLite": 5, "Redis": 5}
# The operation of Tests/Stress/Optimised/Operations.swift, its store, and how often it is repeated.
ROWS = [
    ("lock", "memory", 10_000),
    ("lock", "SQLite", 2_000),
    ("lock", "Redis", 2_000),
    ("hit", "memory", 400_000),
    ("loading", "memory", 400_000),
    ("batch", "memory", 400_000),
    ("write", "memory", 100_000),
    ("miss", "memory", 10_000),
    ("cold", "Redis", 1_000),
    ("through", "memory", 10_000),
]
ALLOCATION_ROWS = [("lock", "memory", 2_000), ("hit", "memory", 8_000), ("write", "memory", 40_000), ("miss", "memory", 2_000), ("cold", "Redis", 400)]


def total(program: str, counted: str, operation: str, store: str, calls: int) -> int:
    """Counts a whole run. Its store is new, because SQLite's removal of ended requests costs more the more of them it has."""
    tool, number = COUNTERS[counted]
    port = free_port()
    with tempfile.TemporaryDirectory() as folder, redis_on(port):
        await_port(port)
        # A caller that polls spends instructions on waiting, and under valgrind a first call takes seconds.
        stores = {"memory": "memory:", "SQLite": f"sqlite:{folder}/locks.db", "Redis": f"redis://127.0.0.1:{port}?poll=off&timeout=20s"}
        command = [*ONE_PROCESSOR, *VALGRIND, *tool, program, stores[store], operation, str(calls)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    found = re.search(number, done.stderr)
    if done.returncode != 0 or not found:
        sys.exit(done.stdout + done.stderr)
    return int(found[1].replace(",", ""))


def per_call(program: str, counted: str, operation: str, store: str, calls: int) -> int:
    """Compares a short and a long run, so that the start of the program does not count."""
    short, long = (total(program, counted, operation, store, count) for count in (calls // 4, calls // 4 + calls))
    return round((long - short) / calls)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="the program of `make optimised`")
    parser.add_argument("--write", action="store_true", help="make the counts the new baseline")
    options = parser.parse_args()
    baseline = json.loads(BASELINE.read_text(encoding="utf-8"))
    counts: dict[str, int] = {}

    def note(name: str, count: int) -> None:
        counts[name] = count
        print(f"{name:32}{count:10,} ({count / (baseline.get(name) or count or 1):.2f})", flush=True)

    for operation, store, calls in ROWS:
        rounds = [per_call(options.program, "instructions", operation, store, calls) for _ in range(ROUNDS[store])]
        note(f"{operation}, {store}", statistics.median_low(rounds))
    for operation, store, calls in ALLOCATION_ROWS:
        note(f"allocations of {operation}, {store}", per_call(options.program, "allocations", operation, store, calls))
    note("statements, 1 process", per_hundred_misses(options.program, processes=1))
    note("statements, 10 processes", per_hundred_misses(options.program, processes=10))
    if options.write:
        BASELINE.write_text(json.dumps(counts, indent=2) + "\n", encoding="utf-8")
    elif worse := [name for name, count in counts.items() if count > baseline[name] * TOLERANCE]:
        sys.exit(f"more than 5 % above the baseline: {'; '.join(worse)}")


if __name__ == "__main__":
    main()
