#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Counts the instructions of a lock cycle, hits, a write and both misses, and fails at 5 % more than instructions.json has.

The counts are those of the client without the kernel, and vary far less than rates. They hold for one compiler and architecture.
The last rows are the statements that PostgreSQL gets for 100 cold misses of one process, alone and beside nine idle ones.
"""

import argparse
import json
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile

from locks import private_stores
from statements import per_hundred_misses

BASELINE = pathlib.Path(__file__).with_suffix(".json")
TOLERANCE = 1.05
# With a random seed, the collisions in a small dictionary change the count of a batch by up to 15 %.
VALGRIND = ["env", "SWIFT_DETERMINISTIC_HASHING=1", "valgrind", "--tool=cachegrind", "--cache-sim=no", "--fair-sched=yes"]
# A cache takes a thread that keeps changing its processor for several readers, and then records only a sample of its hits.
ONE_PROCESSOR = ["taskset", "--cpu-list", str(max(os.sched_getaffinity(0)))]
# A row is the median of so many rounds. SQLite removes ended requests at random, and the client of Redis has periodic work.
ROUNDS = {"memory": 1, "SQLite": 5, "Redis": 5}
# The operation of Tests/Optimised/Operations.swift, its store, and how often it is repeated.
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
]


def total(program: str, operation: str, store: str, calls: int) -> int:
    """Counts a whole run. Its store is new, because SQLite's removal of ended requests costs more the more of them it has."""
    with private_stores() as stores, tempfile.NamedTemporaryFile() as file:
        # A caller that polls spends instructions on waiting, and under valgrind a first call takes seconds.
        stores["Redis"] += "?poll=off&timeout=20s"
        command = [*ONE_PROCESSOR, *VALGRIND, f"--cachegrind-out-file={file.name}", program, stores[store], operation, str(calls)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            sys.exit(done.stdout + done.stderr)
        return int(pathlib.Path(file.name).read_bytes().rsplit(b"summary:", 1)[1])


def per_call(program: str, operation: str, store: str, calls: int) -> int:
    """Compares a short and a long run, so that the start of the program does not count."""
    short, long = (total(program, operation, store, count) for count in (calls // 4, calls // 4 + calls))
    return (long - short) // calls


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="the program of `make optimised`")
    parser.add_argument("--write", action="store_true", help="make the counts the new baseline")
    options = parser.parse_args()
    baseline = json.loads(BASELINE.read_text(encoding="utf-8"))
    counts: dict[str, int] = {}

    def note(name: str, count: int) -> None:
        counts[name] = count
        print(f"{name:28}{count:10,} ({count / baseline.get(name, count):.2f})", flush=True)

    for operation, store, calls in ROWS:
        rounds = [per_call(options.program, operation, store, calls) for _ in range(ROUNDS[store])]
        note(f"{operation}, {store}", statistics.median_low(rounds))
    note("statements, 1 process", per_hundred_misses(options.program, processes=1))
    note("statements, 10 processes", per_hundred_misses(options.program, processes=10))
    if options.write:
        BASELINE.write_text(json.dumps(counts, indent=2) + "\n", encoding="utf-8")
    elif worse := [name for name, count in counts.items() if count > baseline[name] * TOLERANCE]:
        sys.exit(f"more than 5 % above the baseline: {'; '.join(worse)}")


if __name__ == "__main__":
    main()
