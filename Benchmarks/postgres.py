#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures `withLock` of an optimised `holdfast` beside pgbench, which inserts and deletes a bare lease row.

HOLDFAST_STORE is the URL of a database that nothing else uses, without settings of Holdfast. The script creates the schema
holdfast_bench there, and drops it. It prints cycles per second and the time of a hand-over: medians of interleaved rounds.
The last rows are those of triggers.py.
"""

import argparse
import os
import statistics
import sys

from bench_command import bench
from statements import run
from triggers import compare, pgbench

SCHEMA = "holdfast_bench"
CYCLE = f"""INSERT INTO {SCHEMA}.lease VALUES ('lock-' || :client_id, 'owner', now() + interval '30 s');
DELETE FROM {SCHEMA}.lease WHERE name = 'lock-' || :client_id AND owner = 'owner';
"""
TABLE = f"CREATE TABLE {SCHEMA}.lease (name text PRIMARY KEY, owner text, expires timestamptz);"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("--beside", action="append", default=[], help="another holdfast, whose triggers are measured too")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2)
    parser.add_argument("--commit-ms", type=int, default=0, help="slow down the commits of the last rows; needs a superuser")
    options = parser.parse_args()
    url = os.environ.get("HOLDFAST_STORE") or sys.exit("set HOLDFAST_STORE")
    with_query = url + ("&" if "?" in url else "?")
    os.environ["HOLDFAST_STORE"] = f"{with_query}schema={SCHEMA}"

    def holdfast(workload: str, processes: int = 1, figure: str = "ops_per_s") -> float:
        result = bench([options.program], workload=workload, processes=processes, seconds=options.seconds, scoped=True)[0]
        return result[figure]

    rows = {
        "pgbench, 1 client": lambda: pgbench(url, 1, options.seconds, CYCLE),
        "seq1": lambda: holdfast("seq1"),
        "pgbench, 64 clients": lambda: pgbench(url, 64, options.seconds, CYCLE),
        "par64": lambda: holdfast("par64"),
        "cont16": lambda: holdfast("cont16", figure="handoffs_per_s"),
        "cont16, 16 processes": lambda: holdfast("cont16", processes=16, figure="handoffs_per_s"),
        "their hand-over in µs": lambda: holdfast("cont16", processes=16, figure="handoff_p50_us"),
    }
    run("psql", url, "--command", f"CREATE SCHEMA {SCHEMA}")
    try:
        run("psql", url, "--set=ON_ERROR_STOP=1", text=run(options.program, "sql", "--schema", SCHEMA) + TABLE)
        rounds = [[measure() for measure in rows.values()] for _ in range(options.rounds)]
    finally:
        run("psql", url, "--command", f"DROP SCHEMA {SCHEMA} CASCADE")
    for name, rates in zip(rows, zip(*rounds, strict=True), strict=True):
        print(f"{name:22}{statistics.median(rates):8,.0f}   ({min(rates):,.0f} to {max(rates):,.0f})")
    compare([options.program, *options.beside], url, options.rounds, options.seconds, options.commit_ms)


if __name__ == "__main__":
    main()
